package departures

import (
	"log/slog"
	"net/netip"
	"slices"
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
		"its kernel answers again":    {steps{{down}, {silent}}, false, never},
	} {
		all := peers{}
		o := observation{
			changed: time.Now(), failoverDelay: delay, isUp: map[cluster.NodeID]bool{up.Owner: c.hostUp},
			virtual:         func(cluster.Record) []netip.Addr { return nil },
			isIrreplaceable: func(string) bool { return false },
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

// observer plays the observations of one peer, the replica of the service db.
type observer struct {
	observation
	peers                peers
	up, awaited, givenUp cluster.Owned
}

func newObserver() *observer {
	r := cluster.Record{ID: "old", Name: "db.1." + object.NewID(), Address: netip.MustParseAddr("10.0.0.2"), PrefixLen: 24, ReplicaOf: "db"}
	return &observer{
		observation: observation{
			changed: time.Now(), failoverDelay: time.Minute, isUp: map[cluster.NodeID]bool{"far": false},
			virtual:         func(cluster.Record) []netip.Addr { return nil },
			isIrreplaceable: func(string) bool { return false },
		},
		peers:   peers{},
		up:      cluster.Owned{Record: r, Owner: "far", Alive: true},
		awaited: cluster.Owned{Record: r, Owner: "far", Alive: true, Awaited: true},
		givenUp: cluster.Owned{Record: r, Owner: "far"},
	}
}

// see observes some records, and returns the peer.
func (o *observer) see(records ...cluster.Owned) *peer {
	o.records = records
	o.peers.observe(o.observation)
	return o.peers[o.up.ID]
}

// silence lets the peer's host be silent for the failover delay.
func (o *observer) silence() *peer {
	o.see(o.up)
	o.see(o.awaited)
	return o.see(o.givenUp)
}

func TestLastResortThatEnds(t *testing.T) {
	for name, before := range map[string]func(*observer){
		"it is new here":          func(*observer) {},
		"it was taken to be gone": func(o *observer) { o.silence().noteSearched(true, o.changed) },
	} {
		o := newObserver()
		before(o)
		o.see(o.awaited)
		o.isUp["far"] = true
		if p := o.see(); p == nil || p.AbortAt.IsZero() {
			t.Errorf("%s: its connections are left: %+v", name, p)
		}
	}
}

func TestIrreplaceablePeer(t *testing.T) {
	for name, c := range map[string]struct {
		then      func(*observer)
		isAborted bool
	}{
		"its host stays silent":   {func(o *observer) { o.see(o.givenUp) }, false},
		"this daemon restarts":    {func(o *observer) { o.see() }, false},
		"its host returns":        {func(o *observer) { o.see(o.up) }, false},
		"its host has rebooted":   {func(o *observer) { o.isUp["far"] = true; o.see() }, true},
		"its host is removed":     {func(o *observer) { delete(o.isUp, "far"); o.see() }, true},
		"its service is removed":  {func(o *observer) { o.isIrreplaceable = func(string) bool { return false }; o.see(o.givenUp) }, true},
		"its address is restored": {func(o *observer) { successor := o.up; successor.ID = "new"; o.see(o.givenUp, successor) }, true},
	} {
		o := newObserver()
		o.isIrreplaceable = func(id string) bool { return id == "db" }
		p := o.silence()
		if !p.Hold.Outgoing || !p.AbortAt.Equal(o.changed) {
			t.Errorf("%s: the peer's own connections must end, and no others: %+v", name, p)
		}
		New(Config{Sockets: &searchedSockets{}}).abort("", nil, []*peer{p}, nil, p.AbortAt)

		if c.then(o); p.AbortAt.IsZero() == c.isAborted || c.isAborted && p.Hold.keepsAny() {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

// searchedSockets notes in which sandboxes a peer was searched for.
type searchedSockets struct {
	Sockets
	paths []string
}

func (s *searchedSockets) Abort(path string, peers []tcpabort.Peer, _ func() bool) ([]tcpabort.Connection, error) {
	if len(peers) > 0 {
		s.paths = append(s.paths, path)
	}
	return nil, nil
}

func TestClientOfALocalIrreplaceableReplica(t *testing.T) {
	o := newObserver()
	wantSearched := func(when string, p *peer, after time.Duration, want ...string) {
		t.Helper()
		sockets := &searchedSockets{}
		if p.AbortAt.Equal(o.changed.Add(after)) {
			w := New(Config{Log: slog.New(slog.DiscardHandler), Sockets: sockets})
			w.abort("", []sandbox{{"web", "web"}, {"pg", "pg"}}, []*peer{p}, func(id string) bool { return id == "pg" }, p.AbortAt)
		}
		if !slices.Equal(sockets.paths, want) {
			t.Errorf("%s: aborted in %v, want %v; the peer is %+v", when, sockets.paths, want, p)
		}
	}

	wantSearched("only the client's host is silent", o.silence(), 0, "web", "pg")
	o.mayBeCutOff = true
	wantSearched("all hosts are silent", o.silence(), 0, "web")
	wantSearched("they stay so", o.see(o.givenUp), 0)
	o.mayBeCutOff = false
	o.see(o.givenUp)
	wantSearched("the others are back", o.see(o.givenUp), o.failoverDelay, "web", "pg")

	o.mayBeCutOff = true
	wantSearched("all hosts are silent again", o.silence(), 0, "web")
	o.isUp["far"] = true
	wantSearched("the client has ended meanwhile", o.see(), closeGrace, "web", "pg")
}

// failingSockets fails so many searches.
type failingSockets struct {
	Sockets
	failures, searches int
}

func (s *failingSockets) Abort(string, []tcpabort.Peer, func() bool) ([]tcpabort.Connection, error) {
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
			w.abort("", []sandbox{{path: "sandbox"}}, []*peer{p}, nil, p.AbortAt)
		}
		if sockets.searches != want || !p.Gone {
			t.Errorf("with %d failures: %d searches, want %d; the peer is %+v", failures, sockets.searches, want, p)
		}
	}
}
