package dial

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/client"
)

// oneWay is the delay of a distant login, in each direction.
const oneWay = 20 * time.Millisecond

// delay copies from one end to the other, each piece oneWay after it was written. It returns after the last.
func delay(to, from net.Conn) {
	type piece struct {
		data []byte
		due  time.Time
	}
	pieces := make(chan piece, 100)
	go func() {
		defer close(pieces)
		buffer := make([]byte, 64<<10)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			pieces <- piece{slices.Clone(buffer[:n]), time.Now().Add(oneWay)}
		}
	}()

	defer to.Close()
	for p := range pieces {
		time.Sleep(time.Until(p.due)) //nolint:forbidigo // in virtual time
		to.Write(p.data)
	}
}

// newDistantDaemon returns a host at a distance, whose daemon speaks API 1.50 and has no volumes.
func newDistantDaemon(t *testing.T) *farHost {
	t.Helper()

	// Virtual time stops when the test returns, so the last pieces must arrive before that. This runs after the logins are closed.
	var underway sync.WaitGroup
	t.Cleanup(underway.Wait)

	return newFarHost(t, func(h *farHost, stdio net.Conn) {
		near, far := net.Pipe()
		underway.Go(func() { delay(near, stdio) })
		underway.Go(func() { delay(stdio, near) })

		_ = Serve(context.Background(), far, far, func(context.Context) (net.Conn, error) {
			if h.down.Load() {
				return nil, errors.New("is it running?")
			}
			near, far := net.Pipe()
			go serveNoVolumes(far)
			return daemonSocket{near}, nil
		}, error.Error)
	})
}

// daemonSocket gives a pipe the half-close of a socket, to which a daemon with no request in hand answers by hanging up.
type daemonSocket struct{ net.Conn }

func (s daemonSocket) CloseWrite() error { return s.Close() }

func serveNoVolumes(conn net.Conn) {
	defer conn.Close()
	for in := bufio.NewReader(conn); ; {
		request, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		io.WriteString(conn, "HTTP/1.1 200 OK\r\nApi-Version: 1.50\r\nContent-Length: 2\r\n\r\n")
		if request.Method != http.MethodHead {
			io.WriteString(conn, "{}")
		}
	}
}

func TestOneRequestCostsOneRoundTripAfterTheLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl, err := client.New(sshOpts(newDistantDaemon(t).dial)...)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()

		began := time.Now()
		if _, err := cl.VolumeList(t.Context(), client.VolumeListOptions{}); err != nil {
			t.Fatal(err)
		}
		if roundTrips := time.Since(began) / (2 * oneWay); roundTrips != 2 {
			t.Errorf("%d round trips with the login, want 2", roundTrips)
		}
		if got := cl.ClientVersion(); got != "1.50" {
			t.Errorf("the client speaks API %s, want the daemon's 1.50", got)
		}
	})
}

func TestGreetingDoesNotHideALaterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newDistantDaemon(t)
		if err := h.ping(t.Context()); err != nil {
			t.Fatal(err)
		}

		h.down.Store(true)
		time.Sleep(greetingTTL) //nolint:forbidigo // in virtual time
		_, err := h.dial(t.Context(), "", "")
		if text, _ := RemoteError(err); text != "is it running?" {
			t.Errorf("dial while the daemon is down: %v", err)
		}
	})
}
