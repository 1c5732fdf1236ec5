package tcpabort

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/balance"
	"github.com/minictl/minictl/netdriver/nl"
)

// vanish closes a socket without a word to its peer, as when its container is replaced.
func (p *pair) vanish(c net.Conn) {
	p.t.Helper()
	raw, err := c.(*net.TCPConn).SyscallConn()
	p.must(err)
	p.must(raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, 1) }))
	p.must(err)
	p.must(c.Close())
}

func (p *pair) flushConntrack(path string) {
	p.t.Helper()
	p.must(nl.Enter(path, func() error {
		_, err := nl.DeleteFlows(context.Background(), func(nl.Flow) bool { return true })
		return err
	}))
}

func (p *pair) wantAlive(a, b net.Conn) {
	p.t.Helper()
	for _, ends := range [][2]net.Conn{{a, b}, {b, a}} {
		_, err := ends[0].Write([]byte{1})
		p.must(err)
		_, err = io.ReadFull(ends[1], make([]byte, 1))
		p.must(err)
	}
}

func TestProbe(t *testing.T) {
	for name, c := range map[string]struct {
		to                  func(*pair) netip.Addr
		byServer, untracked bool
	}{
		"to a service's address":   {to: func(*pair) netip.Addr { return serverVIP }},
		"to a container's address": {to: func(p *pair) netip.Addr { return p.server.Addr }},
		"over IPv6":                {to: func(p *pair) netip.Addr { return p.server.Addr6 }},
		"from a service's address": {to: func(*pair) netip.Addr { return serverVIP }, byServer: true},
		"from an IPv6 address":     {to: func(p *pair) netip.Addr { return p.server.Addr6 }, byServer: true},
		"after idle days":          {to: func(p *pair) netip.Addr { return p.server.Addr }, untracked: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			here, there := p.client, p.server
			dead, predecessor := p.connect(c.to(p))
			live, successor := p.connect(c.to(p))
			if c.byServer {
				here, there = there, here
				dead, predecessor = predecessor, dead
			}
			p.vanish(predecessor)
			if c.untracked {
				p.must(p.balancer.Set(t.Context(), here.Path, balance.Spec{Sources: balance.Sources{there.Addr: serverVIP}}))
				p.flushConntrack(here.Path)
			}

			p.must(Kernel{}.Probe(here.Path, []netip.Addr{there.Addr, there.Addr6}))
			p.wantEnded(dead)
			p.wantAlive(live, successor)
		})
	}
}
