package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/raft"
)

// How long WithLeader waits for a silent leader, which may only be busy.
const (
	Impatient = 300 * time.Millisecond // for callers with a fallback
	Patient   = 3 * time.Second        // for callers without one
)

// leaderCheck is how often WithLeader checks the leader.
const leaderCheck = 50 * time.Millisecond

// errNoLeader is the cause with which WithLeader cancels its context.
var errNoLeader = fmt.Errorf("no leader can be heard: %w", errdefs.ErrUnavailable)

// WithLeader returns a context for store requests that is canceled once no answer can be expected: at once if there is no
// leader, and after patience if the leader is silent.
func (c *Cluster) WithLeader(ctx context.Context, patience time.Duration) (context.Context, context.CancelFunc) {
	out, cancel := context.WithCancelCause(ctx)
	done := func() { cancel(context.Canceled) }
	if prospectOf(c.replica()) == raft.Hopeless {
		cancel(errNoLeader)
		return out, done
	}

	began := time.Now()
	go func() { // ends with the context
		tick := time.NewTicker(leaderCheck)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-out.Done():
				return
			}
			p := prospectOf(c.replica())
			if p == raft.Hopeless || p == raft.Doubtful && time.Since(began) > patience {
				cancel(errNoLeader)
				return
			}
		}
	}()
	return out, done
}

// Standing is this host's view of the cluster's ability to commit.
type Standing struct {
	HasLeader bool      // store requests can be expected to succeed
	Heard     time.Time // last contact with another leader, or when this host stepped down; zero: never since Open
	Led       NodeID    // the last known leader; empty: none since Open
	Since     time.Time // the later of Heard and the opening of the replica
	// Shown lists members that are down but whose records stay in effect, because only their daemon is away or their
	// host has not been probed yet.
	Shown []NodeID
	// Missing lists hosts that have not rejoined since the last takeover. They keep their addresses until they are
	// removed.
	Missing   []NodeID
	Estranged []Estranged
}

// Standing returns this host's view without contacting other members.
func (c *Cluster) Standing() Standing {
	b := c.replica()
	st := Standing{HasLeader: prospectOf(b) == raft.Answered, Estranged: c.Estranged()}
	if q, ok := b.(quorum); ok {
		st.Heard, st.Led = q.LastContact(), NodeID(q.LastLeader())
	}
	st.Since = later(st.Heard, c.openedAt())

	for _, m := range c.Members() {
		if !m.Alive && c.presence.Shows(m.ID) {
			st.Shown = append(st.Shown, m.ID)
		}
	}
	if t, ok := c.ledger.Last(c.ctx); ok {
		st.Missing = c.stillMembers(t.Missing)
	}
	return st
}

// Term returns the current raft term, or 0 with an external store.
func (c *Cluster) Term() uint64 {
	if q, ok := c.replica().(quorum); ok {
		return q.Term()
	}
	return 0
}

// Stopped returns the error that halted this host's replica, or nil. A replica halts at an entry from a newer release
// that it cannot apply, because skipping it would make the replicas diverge.
func (c *Cluster) Stopped() error {
	if q, ok := c.replica().(quorum); ok {
		return q.Err()
	}
	return nil
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
