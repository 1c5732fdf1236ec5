package departures

import (
	"log/slog"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/tcpabort"
)

func TestWhenConnectionsAreAborted(t *testing.T) {
	record := func(id, slot, address string) cluster.Owned {
		name := "db." + slot + "." + object.NewID()
		r := cluster.Record{ID: id, Name: name, Address: netip.MustParseAddr(address), PrefixLen: 24, ReplicaOf: "db", Service: &cluster.Service{ID: "db"}}
		return cluster.Owned{Record: r, Owner: cluster.NodeID(id), Alive: true}
	}
	up := record("old", "1", "10.0.0.2")
	silent, down := up, up
	silent.Awaited = true
	down.Alive = false
	starting := record("new", "1", "10.0.0.3")
	starting.Service = nil

	type steps [][]cluster.Owned
	const never, delay = -1, time.Minute
	for name, c := range map[string]struct {
		steps  steps
		hostUp bool
		want   time.Duration
	}{
		"it has ended":                {steps{{}}, true, closeGrace},
		"its record comes back":       {steps{{}, {up}}, true, never},
		"it drains":                   {steps{{up, record("new", "1", "10.0.0.3")}}, true, never},
		"a stall":                     {steps{{silent}}, false, never},
		"a stall beside a sibling":    {steps{{silent, record("new", "2", "10.0.0.3")}}, false, never},
		"its successor is not ready":  {steps{{silent, starting}}, false, never},
		"it is replaced early":        {steps{{silent, record("new", "1", "10.0.0.3")}}, false, 0},
		"its address has moved":       {steps{{down, record("new", "2", "10.0.0.2")}}, false, 0},
		"its host is given up":        {steps{{silent}, {down}}, false, 0},
		"its host is not heard yet":   {steps{{down}}, false, delay},
		"its host's records are lost": {steps{{}}, false, delay},
	} {
		all := peers{}
		o := observation{
			changed: time.Now(), failoverDelay: delay, isUp: map[cluster.NodeID]bool{up.Owner: c.hostUp},
			virtual: func(cluster.Record) []netip.Addr { return nil },
		}
		for _, o.records = range append(steps{{up}}, c.steps...) {
			all.observe(o)
		}

		got := time.Duration(never)
		if at := all[up.ID].AbortAt; !at.IsZero() {
			got = at.Sub(o.changed)
		}
		if got != c.want {
			t.Errorf("%s: aborted after %v, want %v", name, got, c.want)
		}
	}
}

func TestSuccessorThatStartedWhileTheDaemonWasDown(t *testing.T) {
	started := time.Now().Add(-time.Minute).Truncate(time.Millisecond)
	for owner, isReachable := range map[cluster.NodeID]bool{"same": true, "other": false} {
		p := &peer{Owner: "same"}
		p.noteSuccessor(cluster.Owned{Record: cluster.Record{Created: started.UnixMilli()}, Owner: owner}, time.Now())
		if p.Reused.Equal(started) != isReachable {
			t.Errorf("on the %s host, connections are spared since %v", owner, p.Reused)
		}
	}
}

// failingSockets fails so many searches.
type failingSockets struct {
	Sockets
	failures, searches int
}

func (s *failingSockets) Abort(string, []tcpabort.Peer) ([]tcpabort.Connection, error) {
	s.searches++
	if s.searches <= s.failures {
		return nil, syscall.ENOBUFS
	}
	return nil, nil
}

func TestFailedSearchIsRepeated(t *testing.T) {
	for failures, want := range map[int]int{0: 1, 1: 2, 100: 1 + len(retryPauses)} {
		sockets := &failingSockets{failures: failures}
		w := New(Config{Log: slog.New(slog.DiscardHandler), Sockets: sockets})
		p := &peer{Deleted: true, AbortAt: time.Now()}
		for !p.AbortAt.IsZero() {
			w.abort([]string{"sandbox"}, []*peer{p}, p.AbortAt)
		}
		if sockets.searches != want || !p.Gone || !p.Reused.IsZero() {
			t.Errorf("with %d failures: %d searches, want %d; the peer is %+v", failures, sockets.searches, want, p)
		}
	}
}
