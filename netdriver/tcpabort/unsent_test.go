package tcpabort

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// closeWithUnsent returns the client of a connection whose server has written all that the kernels take, and has closed.
func (p *pair) closeWithUnsent(to netip.Addr) net.Conn {
	p.t.Helper()
	client, server := p.connect(to)
	p.must(server.SetWriteDeadline(time.Now().Add(200 * time.Millisecond)))
	for {
		if _, err := server.Write(make([]byte, 1<<20)); err != nil {
			break
		}
	}
	p.must(server.Close())
	return client
}

func (p *pair) wantUnsent(want int) {
	p.t.Helper()
	if unsent, err := (Kernel{}).Unsent(p.server.Path); err != nil || len(unsent) != want {
		p.t.Errorf("unsent: %+v, %v; want %d", unsent, err, want)
	}
}

func TestUnsent(t *testing.T) {
	p := newPair(t)
	p.wantUnsent(0)

	client6 := p.closeWithUnsent(p.server.Addr6)
	p.wantUnsent(1)
	client := p.closeWithUnsent(p.server.Addr)
	_, idle := p.connect(p.server.Addr)
	p.must(idle.Close())
	p.wantUnsent(2)

	if !CanResetUnsent() {
		return
	}
	p.must(Kernel{}.ResetUnsent(p.server.Path))
	p.wantUnsent(0)
	for _, c := range []net.Conn{client, client6} {
		if _, err := io.Copy(io.Discard, c); !errors.Is(err, unix.ECONNRESET) {
			t.Errorf("the client of %s gets %v", c.RemoteAddr(), err)
		}
	}
}

func TestIsAtLeast(t *testing.T) {
	for release, want := range map[string]bool{"5.15.0-91-generic": false, "6.1.0": false, "6.11-rc7": true, "7.0.1": true, "": false} {
		if isAtLeast(release, 6, 11) != want {
			t.Errorf("%q: want %t", release, want)
		}
	}
}
