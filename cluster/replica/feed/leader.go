package feed

import (
	"context"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store/raft"
)

// These timeouts are close to package raft's, so that a worker and a raft learner judge the leader alike.
const (
	silence       = 2 * heartbeat   // a leader that is silent for this long is suspect
	contactGrace  = 2 * time.Second // how long requests wait for a leader after Open
	electionGrace = 5 * time.Second // how long they wait for a new leader; awaitsElection can extend it
)

// leadership is a worker's view of the current leader. The worker learns it from its feed, the stream of store updates
// that one manager sends it.
type leadership struct {
	mu     sync.Mutex
	id     string    // "" while there is no leader
	last   string    // the last known leader
	status Status    // from the latest update, even if its sender does not lead
	heard  time.Time // when the last update from a leader arrived
	giveUp time.Time // when requests stop waiting for a leader

	tenure context.Context // ends when id changes
	end    context.CancelFunc
}

func (l *leadership) init() {
	l.giveUp = time.Now().Add(contactGrace)
	l.tenure, l.end = context.WithCancel(context.Background())
}

// set records the leader, and reports whether the leader has changed. l.mu must be held.
func (l *leadership) set(id string) bool {
	if id == l.id {
		return false
	}

	l.end()
	l.id = id
	l.tenure, l.end = context.WithCancel(context.Background())
	return true
}

// hear notes an update, and reports whether it is the first from a new leader.
func (l *leadership) hear(from string, st Status) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.status = st
	if !st.Leads {
		return false
	}
	l.last, l.heard = from, time.Now()
	return l.set(from)
}

// lose notes that a stream has ended or fallen silent, and reports whether it was the leader's.
func (l *leadership) lose() bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if !l.set("") {
		return false
	}
	l.giveUp = time.Now().Add(electionGrace)
	return true
}

func (l *leadership) current() (id string, tenure context.Context, giveUp time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.id, l.tenure, l.giveUp
}

// Leader returns the manager that streams to this worker, if that manager is the leader.
func (f *Follower) Leader() (id string, ok bool) {
	id, _, _ = f.leader.current()
	return id, id != ""
}

// LeaderState estimates whether a request would be answered now.
func (f *Follower) LeaderState() raft.LeaderState {
	// slack is the extra time between heartbeats that the workers of a large cluster ask for.
	l, patience := &f.leader, f.cfg.ScaleTimeout(node.ID(f.LastLeader()), silence+f.slack())
	l.mu.Lock()
	defer l.mu.Unlock()

	switch {
	case l.id != "" && time.Since(l.heard) > patience:
		return raft.LeaderSuspect
	case l.id != "", l.heard.IsZero() && time.Now().Before(l.giveUp): // just after Open, assume a leader
		return raft.LeaderReachable
	}
	return raft.LeaderNone
}

// awaitsElection reports whether the voters are likely to be electing a successor to a lost leader.
func (f *Follower) awaitsElection() bool {
	return time.Since(f.LastContact()) < raft.SlowFailover && f.cfg.MajorityAlive()
}

// LastLeader returns the last known leader, or "" if there has been none since Open.
func (f *Follower) LastLeader() string {
	f.leader.mu.Lock()
	defer f.leader.mu.Unlock()
	return f.leader.last
}

// LastContact returns when a leader was last heard; zero if never since Open.
func (f *Follower) LastContact() time.Time {
	f.leader.mu.Lock()
	defer f.leader.mu.Unlock()
	return f.leader.heard
}

// Term returns raft's term, as the managers last reported it.
func (f *Follower) Term() uint64 { return f.lastStatus().Term }

// Configuration returns the voters and learners, as the managers last reported them.
func (f *Follower) Configuration() []raft.Peer { return f.lastStatus().Peers }

func (f *Follower) lastStatus() Status {
	f.leader.mu.Lock()
	defer f.leader.mu.Unlock()
	return f.leader.status
}

// IsLeader returns false, because a worker never leads.
func (*Follower) IsLeader() bool { return false }

// Unapplied returns 0: a feed carries only committed state.
func (*Follower) Unapplied() uint64 { return 0 }

// Err returns nil: a feed carries values, not commands that this version of minictl might not know.
func (*Follower) Err() error { return nil }
