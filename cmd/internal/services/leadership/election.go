package leadership

import (
	"context"
	"log/slog"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	electionCheck = 250 * time.Millisecond
	// answerWithin is how long a leader has to answer a challenge. One that does is left alone for as long again.
	answerWithin = 3 * time.Second
)

// Election chooses the leader among the hosts of an external store, which has none of its own.
//
// A host that takes the leader for dead challenges it in the store, and succeeds it unless it answers there. So hosts that
// reach the store but not each other agree, and nothing is written while all is well.
type Election struct {
	Log   *slog.Logger
	Store store.Store
	// Node returns this host's ID, or "" if it is no candidate.
	Node  func() string
	Alive func(node string) bool
}

// seat is the value of keyspace.ServiceElection.
type seat struct {
	Node       string `json:"node"`
	Challenged bool   `json:"challenged,omitempty"`
}

// Leads reports whether this host is the leader, as far as it knows.
func (e Election) Leads(ctx context.Context) bool {
	var s seat
	_, err := store.GetJSON(ctx, e.Store, keyspace.ServiceElection, false, &s)
	return err == nil && s.Node != "" && s.Node == e.Node()
}

// Run takes part in the election until ctx ends.
func (e Election) Run(ctx context.Context) {
	var last store.Cond
	var since time.Time // when last was first seen; zero for a seat that was there at the start
	for range wait.Every(ctx, electionCheck) {
		var s seat
		unchanged, err := store.GetJSON(ctx, e.Store, keyspace.ServiceElection, false, &s)
		if unchanged != last && (last.Key != "" || s.Challenged) {
			since = time.Now()
		}
		last = unchanged

		if next := e.next(s, time.Since(since) >= answerWithin); err == nil && next != s {
			e.write(ctx, unchanged, next)
		}
	}
}

// next returns what this host makes of a seat. stale is set if that has not changed for answerWithin.
func (e Election) next(s seat, stale bool) seat {
	switch self := e.Node(); {
	case self == "":
		return s
	case s.Node == "", s.Node == self, s.Challenged && stale:
		return seat{Node: self}
	case stale && !e.Alive(s.Node):
		return seat{Node: s.Node, Challenged: true}
	}
	return s
}

func (e Election) write(ctx context.Context, unchanged store.Cond, s seat) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()

	op, err := object.Put(unchanged.Key, s)
	if err == nil {
		_, err = e.Store.Txn(ctx, store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{op}})
	}
	if err != nil {
		e.Log.Debug("cannot take part in the election of the services' leader; will retry", "err", err)
	}
}
