package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/raft"
)

// How long Deciding waits for a silent leader, which may only be busy.
const (
	Impatient = 300 * time.Millisecond // for callers with a fallback
	Patient   = 3 * time.Second        // for callers without one
)

// decideCheck is how often Deciding checks the leader.
const decideCheck = 50 * time.Millisecond

// errUndecided is the cause with which Deciding cancels its context.
var errUndecided = fmt.Errorf("no leader can be heard: %w", errdefs.ErrUnavailable)

// Deciding returns a context for store requests that is canceled once no answer can be expected: at once if there is no
// leader, and after patience if the leader is silent.
func (c *Cluster) Deciding(ctx context.Context, doubt time.Duration) (context.Context, context.CancelFunc) {
	out, cancel := context.WithCancelCause(ctx)
	done := func() { cancel(context.Canceled) }
	if c.decider().Prospect() == raft.Hopeless {
		cancel(errUndecided)
		return out, done
	}

	began := time.Now()
	go func() { // ends with the context
		tick := time.NewTicker(decideCheck)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-out.Done():
				return
			}
			p := c.decider().Prospect()
			if p == raft.Hopeless || p == raft.Doubtful && time.Since(began) > doubt {
				cancel(errUndecided)
				return
			}
		}
	}()
	return out, done
}

// Standing is this host's view of the cluster's ability to commit.
type Standing struct {
	Decides bool      // store requests can be expected to succeed
	Heard   time.Time // last contact with another leader, or when this host stepped down; zero: never since Open
	Led     NodeID    // the last known leader; empty: none since Open
	Since   time.Time // the later of Heard and the opening of the replica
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
	b := c.decider()
	st := Standing{Decides: b.Prospect() == raft.Answered, Heard: b.LastContact(), Led: NodeID(b.LastLeader()), Estranged: c.Estranged()}
	st.Since = later(st.Heard, c.openedAt())
	for _, m := range c.Members() {
		if !m.Alive && c.pub.shows(m.ID) {
			st.Shown = append(st.Shown, m.ID)
		}
	}
	if t, ok := c.lastTakeover(c.ctx); ok {
		st.Missing = c.members(t.Missing)
	}
	return st
}
