package dnsd

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"
)

// TestBudget has containers ask for names that nobody answers, as fast as they can.
func TestBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(quiet())
		var forwarded, refused atomic.Int32
		v := View{Upstreams: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.53:53")}, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			forwarded.Add(1)
			<-ctx.Done()
			return nil, ctx.Err()
		}}

		// flood returns how many of 2,000 queries are forwarded. The others are refused at once.
		flood := func(c *client) int {
			forwarded.Store(0)
			refused.Store(0)
			for range 2000 {
				go func() {
					raw, err := s.resolve(context.Background(), c, question("nobody.example.", dns.TypeA), v, false)
					if err != nil || rcode(raw) != dns.RcodeServerFailure {
						t.Errorf("answered by %x, %v", raw, err)
					}
					refused.Add(1)
				}()
			}
			synctest.Wait()
			if n := forwarded.Load(); n+refused.Load() != 2000 {
				t.Errorf("%d forwarded, %d refused of 2000", n, refused.Load())
			}
			return int(forwarded.Load())
		}

		for i, want := range []int{1024, 512, 256} {
			if got := flood(&client{log: quiet()}); got != want {
				t.Errorf("container %d: %d of its queries are forwarded, want %d", i+1, got, want)
			}
		}

		<-time.After(exchangeTimeout)
		synctest.Wait()
		if s.budget.used != 0 {
			t.Errorf("%d queries are counted, and none is under way", s.budget.used)
		}
	})
}

// TestRefusalsArePaced: however fast a container asks past its budget, it is refused a thousand times a second at most.
func TestRefusalsArePaced(t *testing.T) {
	udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}

	s := NewServer(quiet())
	defer s.Close()

	s.budget.used = maxForwarded
	s.Add("loud", udp, nil, func() View {
		return View{Upstreams: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.53:53")}, Dial: func(context.Context, string, string) (net.Conn, error) {
			return nil, net.ErrClosed
		}}
	})

	conn, err := net.Dial("udp", udp.LocalAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	query, err := question("nobody.example.", dns.TypeA).Pack()
	if err != nil {
		t.Fatal(err)
	}

	const n = 500
	began, answer := time.Now(), make([]byte, 512)
	for range n {
		if _, err := conn.Write(query); err != nil {
			t.Fatal(err)
		}
		if size, err := conn.Read(answer); err != nil || rcode(answer[:size]) != dns.RcodeServerFailure {
			t.Fatalf("%x, %v", answer[:size], err)
		}
	}
	if took, least := time.Since(began), (n-2)*refusalPause; took < least {
		t.Errorf("%d refusals took %v, want %v at least", n, took, least)
	}
}
