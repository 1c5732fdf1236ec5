package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// pipes is a listener without a network.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newPipes() *pipes { return &pipes{conns: make(chan net.Conn), closed: make(chan struct{})} }

func (*pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (l *pipes) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

type pipeFrom struct {
	net.Conn
	addr string
}

func (c pipeFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.addr)} }

func (l *pipes) dial(from string) net.Conn {
	near, far := net.Pipe()
	select {
	case l.conns <- pipeFrom{far, from}:
	case <-l.closed: // a check can begin in the instant in which a test ends
		far.Close()
	}
	return near
}

const visitor, flooder = "192.0.2.1", "198.51.100.1"

var (
	simulated    = plainTableOf(netip.MustParseAddrPort("192.0.2.9:80"))
	pendingTable = wire.Table{Routes: simulated.Routes, Services: map[string]wire.Service{"id": {Name: "web", UpstreamPending: true}}}
)

// sim is a proxy and an upstream in virtual time.
type sim struct {
	*Proxy
	plain, secure *pipes
}

func simulate(t *testing.T, test func(*testing.T, sim)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s, upstream := sim{New(io.Discard, io.Discard), newPipes(), newPipes()}, newPipes()
		server := &http.Server{Handler: http.HandlerFunc(simulatedApp)}
		go func() { _ = server.Serve(upstream) }()
		defer server.Close()
		defer s.Close()

		s.dial = func(context.Context, netip.AddrPort) (net.Conn, error) { return upstream.dial(visitor), nil }
		s.Set(simulated)
		must(0, s.listen([]net.Listener{s.plain}, []net.Listener{s.secure}))
		test(t, s)
	})
}

func simulatedApp(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	switch r.URL.Path {
	case "/endless":
		w.Header().Set("Content-Length", "9000000000") // or ReverseProxy flushes under a mutex, which stops virtual time
		_, _ = io.Copy(w, zeros{})
	case "/hour":
		select {
		case <-time.After(time.Hour):
		case <-r.Context().Done():
		}
	}
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (s sim) send(from, text string) net.Conn {
	c := s.plain.dial(from)
	if text != "" {
		fmt.Fprint(c, text)
	}
	synctest.Wait()
	return c
}

func getOf(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: shop.test\r\n\r\n" }

func putOf(size int) string {
	return fmt.Sprintf("PUT / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: %d\r\n\r\n", size)
}

func responseOn(c net.Conn) result { return resultOf(http.ReadResponse(bufio.NewReader(c), nil)) }

func (s sim) http2() *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext:     func(context.Context, string, string) (net.Conn, error) { return s.secure.dial(visitor), nil },
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true,
	}}
}

// open relies on net.Pipe, which sets no deadline when either end is closed.
func open(c net.Conn) bool { return c.SetDeadline(time.Time{}) == nil }

func countOpen(all []net.Conn) int {
	return len(slices.DeleteFunc(slices.Clone(all), func(c net.Conn) bool { return !open(c) }))
}

func TestSlowClientsAreClosed(t *testing.T) {
	for name, c := range map[string]struct {
		start func(sim) net.Conn
		limit time.Duration
	}{
		"silence":       {func(s sim) net.Conn { return s.send(visitor, "") }, headerTimeout},
		"no handshake":  {func(s sim) net.Conn { return s.secure.dial(visitor) }, headerTimeout},
		"half a header": {func(s sim) net.Conn { return s.send(visitor, "GET / HTTP/1.1\r\nHost: sh") }, headerTimeout},
		"no reading":    {func(s sim) net.Conn { return s.send(visitor, getOf("/endless")) }, stallTimeout},
		"idle": {func(s sim) net.Conn {
			c := s.send(visitor, getOf("/"))
			responseOn(c)
			return c
		}, idleTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s sim) {
				conn := c.start(s)
				if pass(c.limit - time.Second); !open(conn) {
					t.Error("it is closed early")
				}
				if pass(2 * time.Second); open(conn) {
					t.Error("it is still open")
				}
			})
		})
	}
}

func TestStalledBodyIsAnswered(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		for _, size := range []int{maxBufferedBody, 2 * maxBufferedBody} {
			c := s.send(visitor, putOf(size)+"first")
			responseOn(c).want(t, http.StatusRequestTimeout)
			if pass(lingerTimeout + time.Second); open(c) {
				t.Errorf("with %d bytes it is still open", size)
			}
		}

		body, more := io.Pipe()
		defer more.Close()
		resultOf(s.http2().Post("https://"+site, "text/plain", body)).want(t, http.StatusRequestTimeout)
	})
}

func TestStreamThatIsNotReadEnds(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		resp := must(s.http2().Get("https://" + site + "/endless"))
		pass(stallTimeout + time.Second)
		if n, err := io.CopyN(io.Discard, resp.Body, 64<<20); err == nil {
			t.Errorf("got %d bytes more", n)
		}
	})
}

func TestSteadyClientsAndSlowUpstreamsHaveTime(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		c := s.send(visitor, putOf(2*maxBufferedBody))
		for range 32 {
			pass(stallTimeout - time.Second)
			fmt.Fprint(c, strings.Repeat("x", maxBufferedBody/16))
		}
		responseOn(c).want(t, http.StatusOK)

		c = s.send(visitor, getOf("/endless"))
		for range 32 {
			pass(stallTimeout - time.Second)
			must(io.CopyN(io.Discard, c, 64<<10))
		}
		c.Close()

		responseOn(s.send(visitor, getOf("/hour"))).want(t, http.StatusOK)
		post(s.http2(), "https://"+site+"/hour", "body").want(t, http.StatusOK)
	})
}

func TestRequestsWaitForAPendingUpstream(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		for _, c := range []struct {
			then wire.Table
			want int
		}{{simulated, http.StatusOK}, {plainTableOf(), http.StatusServiceUnavailable}, {pendingTable, http.StatusServiceUnavailable}} {
			s.Set(pendingTable)
			get, put := s.send(visitor, getOf("/")), s.send(visitor, putOf(4)+"body")
			pass(upstreamWaitTimeout - time.Second)
			s.Set(c.then)
			responseOn(get).want(t, c.want)
			responseOn(put).want(t, c.want)
		}
	})
}

func TestFloodLeavesVisitorsAlone(t *testing.T) {
	const limit = 32
	for name, c := range map[string]struct {
		lower func(*connLimiter)
		text  string
	}{
		"unknown":     {func(g *connLimiter) { g.maxNewConns = limit }, "GET"},
		"connections": {func(g *connLimiter) { g.maxConns = limit }, putOf(9)},
		"requests":    {func(g *connLimiter) { g.maxRequests = limit }, getOf("/hour")},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s sim) {
				c.lower(s.limiter)
				waiting := s.send(visitor, getOf("/hour"))

				var flood []net.Conn
				for range 10 * limit {
					newcomer := s.send(visitor, "")
					flood = append(flood, s.send(flooder, c.text))
					pass(time.Millisecond)

					fmt.Fprint(newcomer, getOf("/"))
					responseOn(newcomer).want(t, http.StatusOK)
					newcomer.Close()
					synctest.Wait()
				}

				if n := countOpen(flood); n > limit {
					t.Errorf("%d are open", n)
				}
				responseOn(waiting).want(t, http.StatusOK)
			})
		})
	}
}

func TestWaitingConnectionsAreClosed(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		s.limiter.maxWaitingConns = 4
		var idle, busy []net.Conn
		for range 10 {
			c := s.send(visitor, getOf("/"))
			responseOn(c)
			idle, busy = append(idle, c), append(busy, s.send(visitor, getOf("/hour")))
		}

		if pass(2 * waitingThreshold); countOpen(idle) != 4 || countOpen(busy) != 10 {
			t.Errorf("%d idle and %d busy ones are open", countOpen(idle), countOpen(busy))
		}
	})
}

func TestRetirementEnds(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		silent, late, busy := s.send(visitor, ""), s.send(visitor, ""), s.send(visitor, getOf("/hour"))
		s.Retire()

		pass(retireSilence / 2)
		fmt.Fprint(late, getOf("/"))
		responseOn(late).want(t, http.StatusOK)
		if synctest.Wait(); open(late) || !open(silent) {
			t.Errorf("open: the one that is answered %t, the silent one %t", open(late), open(silent))
		}

		if pass(retireSilence); open(silent) || !open(busy) || s.done.Err() != nil {
			t.Errorf("open: the silent one %t, the busy one %t; done: %v", open(silent), open(busy), s.done.Err())
		}
		if pass(retireTimeout); s.done.Err() == nil {
			t.Error("it goes on")
		}
	})
}
