package proxy

import (
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// routeWith returns a route with a replica for each of kinds, which are "local", "remote" or "standby".
func (s sim) routeWith(kinds ...string) *route {
	table := replicaTable([]int{0, 1, 2, 3, 4}[:len(kinds)]...)
	for i, kind := range kinds {
		table.Services["id"].Upstreams[i].Local = kind == "local"
		table.Services["id"].Upstreams[i].Standby = kind == "standby"
	}
	s.Set(table)
	return s.table.Load().routes[site]
}

// spread selects an upstream for each of n requests, and returns how many each upstream has got. With isHeld, no request ends.
func spread(r *route, prefer preference, n int, isHeld bool) []int {
	counts := make([]int, len(r.upstreams))
	for range n {
		u, _ := r.selectUpstream(prefer, nil)
		counts[slices.Index(r.upstreams, u)]++
		if isHeld {
			u.pending.begin()
		}
	}
	return counts
}

func wantSpread(t *testing.T, what string, got []int, want ...int) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: the upstreams have got %v requests, want %v", what, got, want)
	}
}

func TestLocalReplicaComesFirstUntilItIsClearlyBusier(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		local := preference{isLocal: true}
		r := s.routeWith("remote", "local", "remote")
		wantSpread(t, "one after another", spread(r, local, 30, false), 0, 30, 0)
		wantSpread(t, "streams and new sessions", spread(r, preference{}, 30, false), 10, 10, 10)
		wantSpread(t, "a few at once", spread(r, local, remoteWeight-1, true), 0, remoteWeight-1, 0)
		wantSpread(t, "many at once", spread(r, local, 3+2*(remoteWeight+2), true), 3, 1+2*remoteWeight, 3)
	})
}

func TestSlowLocalReplicaOnlyWinsTies(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		local := preference{isLocal: true}
		r := s.routeWith("remote", "local", "remote")
		began := r.upstreams[1].pending.begin()
		pass(slowResponse)
		wantSpread(t, "while one request waits", spread(r, local, 2, true), 1, 0, 1)
		wantSpread(t, "while one waits on each", spread(r, local, 3, false), 0, 3, 0)

		r.upstreams[1].pending.end(began)
		wantSpread(t, "after its slow response", spread(r, local, 4, true), 1, 2, 1)
	})
}

func TestFailedLocalReplicaIsAvoided(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		r := s.routeWith("remote", "local")
		r.upstreams[1].gives5xx.Store(true)
		wantSpread(t, "after a 500", spread(r, preference{isLocal: true}, 6, false), 3, 3)

		r.upstreams[1].markFailed(errNoAck)
		wantSpread(t, "after a failure", spread(r, preference{isLocal: true}, 5, false), 5, 0)
	})
}

func TestStandbyReplicaGetsOnlyItsSessionsAndWhatNoOtherTakes(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		r := s.routeWith("standby", "remote")
		standby, active := r.upstreams[0], r.upstreams[1]
		wantSpread(t, "new visitors", spread(r, preference{}, 50, true), 0, 50)
		wantSpread(t, "its session", spread(r, preference{session: standby}, 5, false), 5, 0)

		active.markFailed(net.ErrClosed)
		wantSpread(t, "after one dropped request", spread(r, preference{}, 5, false), 0, 5)
		if got, _ := r.selectUpstream(preference{}, []*upstream{active}); got != standby {
			t.Errorf("a request that the active replica has failed goes to %v", got)
		}
	})
}

func TestChecksReachEveryReplicaThatGetsVisitors(t *testing.T) {
	simulate(t, func(t *testing.T, s sim) {
		r := s.routeWith("local", "standby", "remote", "remote")
		counts := make([]int, len(r.upstreams))
		for turn := range 6 {
			counts[slices.Index(r.upstreams, r.upstreamToCheck(turn))]++
		}
		wantSpread(t, "checks", counts, 2, 0, 2, 2)
	})
}

func TestLongLivedRequestsPreferNoHost(t *testing.T) {
	for header, want := range map[string]bool{"Accept: text/html": true, "Accept: text/event-stream": false, "Upgrade: websocket": false} {
		name, value, _ := strings.Cut(header, ": ")
		x := &exchange{route: &route{}, req: &http.Request{Header: http.Header{name: {value}}}}
		if got := x.preference().isLocal; got != want {
			t.Errorf("%s: prefers its own host: %t", header, got)
		}

		x.route.Sticky = true
		if x.preference().isLocal {
			t.Errorf("%s: a new sticky session prefers its own host", header)
		}
	}
}
