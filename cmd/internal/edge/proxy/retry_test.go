package proxy

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

func replicaAddr(n int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(100 + n)}), 80)
}

// replicaTable has the replicas with these numbers. As in a real table, a running replica counts as pending.
func replicaTable(numbers ...int) wire.Table {
	var addrs []netip.AddrPort
	for _, n := range numbers {
		addrs = append(addrs, replicaAddr(n))
	}
	table := plainTableOf(addrs...)
	service := table.Services["id"]
	service.UpstreamPending = true
	table.Services["id"] = service
	return table
}

// startReplicas puts count replicas into the table, and has a few more ready. app gets the replica's number.
func (s sim) startReplicas(t *testing.T, count int, app func(n int, w http.ResponseWriter, r *http.Request)) {
	t.Helper()
	numbers := []int{0, 1, 2, 3, 4}
	listeners := map[netip.AddrPort]*pipes{}
	for _, n := range numbers {
		l := newPipes()
		listeners[replicaAddr(n)] = l
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { app(n, w, r) })}
		go func() { _ = server.Serve(l) }()
		t.Cleanup(func() { server.Close() })
	}

	s.dial = func(_ context.Context, to netip.AddrPort) (net.Conn, error) { return listeners[to].dial(visitor), nil }
	s.Set(wire.Table{})
	s.Set(replicaTable(numbers[:count]...))
}

func TestRequestThatCrashesReplicasSparesTheLast(t *testing.T) {
	for replicas, want := range map[int]int{1: 1, 2: 1, 3: 2, 5: 2} {
		for _, keptConns := range []int{0, replicas} {
			simulate(t, func(t *testing.T, s sim) {
				var mu sync.Mutex
				var crashed []int
				s.startReplicas(t, replicas, func(n int, _ http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/crash" {
						mu.Lock()
						defer mu.Unlock()
						crashed = append(crashed, n)
						panic(http.ErrAbortHandler)
					}
				})
				for range keptConns {
					responseOn(s.send(visitor, getOf("/"))).want(t, http.StatusOK)
				}

				conn := s.send(visitor, getOf("/crash"))
				s.Set(replicaTable(3, 4)) // the replacements
				responseOn(conn).want(t, http.StatusBadGateway)
				if len(crashed) != want || len(slices.Compact(crashed)) != want {
					t.Errorf("of %d replicas with %d kept connections, %v have crashed", replicas, keptConns, crashed)
				}
			})
		}
	}
}

func TestWhenTheOnlyReplicasRequestIsRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		dropAfter   time.Duration
		isWithdrawn bool
		want        int
	}{
		"the connection's idle timeout": {0, false, http.StatusOK},
		"the worker's timeout":          {30 * time.Second, false, http.StatusBadGateway},
		"a long poll during an update":  {10 * time.Second, true, http.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s sim) {
				var dropped atomic.Bool
				s.startReplicas(t, 1, func(_ int, _ http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/drop" && !dropped.Swap(true) {
						<-time.After(c.dropAfter)
						panic(http.ErrAbortHandler)
					}
				})
				responseOn(s.send(visitor, getOf("/")))
				pass(5 * time.Second)

				conn := s.send(visitor, getOf("/drop"))
				if c.isWithdrawn {
					s.Set(replicaTable(1))
				}
				responseOn(conn).want(t, c.want)
			})
		})
	}
}

func TestPreferredUpstreamIsLeftOnlyWhenItIsOut(t *testing.T) {
	for name, c := range map[string]struct {
		harm   func(*upstream)
		isKept bool
	}{
		"busy":              {func(u *upstream) { u.pending.count.Add(100) }, true},
		"a dropped request": {func(u *upstream) { u.markFailed(net.ErrClosed) }, true},
		"unreachable":       {func(u *upstream) { u.markFailed(errNoAck) }, false},
		"hung":              {func(u *upstream) { u.hang.hungSince.Store(new(time.Now())) }, false},
	} {
		simulate(t, func(t *testing.T, s sim) {
			s.Set(replicaTable(0, 1))
			r := s.table.Load().routes[site]
			preferred := r.upstreams[0]
			c.harm(preferred)
			if got, _ := r.selectUpstream(preference{session: preferred}, nil); (got == preferred) != c.isKept {
				t.Errorf("%s: got %s", name, got.addr)
			}
		})
	}
}
