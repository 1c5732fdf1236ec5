package raft

import (
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"
)

// leadership is this host's view of the current leader.
type leadership struct {
	mu      sync.Mutex
	id      string        // "" when there is none
	term    uint64        // the term in which id was set
	since   time.Time     // when id was set
	last    string        // the last known leader
	heard   bool          // a leader has been seen since Open
	changed chan struct{} // closed when id changes
	ready   chan struct{} // closed when this host, as leader in term, has applied all earlier entries
	isReady bool          // ready is closed
}

func (l *leadership) init() {
	l.changed, l.ready, l.since = make(chan struct{}), make(chan struct{}), time.Now()
}

// Leader returns the leader's ID, if this host knows one.
func (b *Backend) Leader() (id string, ok bool) {
	_, leader := b.raft.LeaderWithID()
	return string(leader), leader != ""
}

// IsLeader reports whether this host considers itself the leader. It may have been deposed without knowing yet.
func (b *Backend) IsLeader() bool { return b.raft.State() == hraft.Leader }

// leaderChanged returns a channel that is closed when the result of Leader next changes. Call leaderChanged before
// Leader, so that no change is missed.
func (b *Backend) leaderChanged() <-chan struct{} {
	b.leader.mu.Lock()
	defer b.leader.mu.Unlock()
	return b.leader.changed
}

// watchLeader keeps b.leader current. Observers see most changes, but a leader that steps down shows only in LeaderCh.
func (b *Backend) watchLeader() {
	seen := make(chan hraft.Observation, 16)
	o := hraft.NewObserver(seen, false, func(o *hraft.Observation) bool {
		switch o.Data.(type) {
		case hraft.LeaderObservation, hraft.RaftState:
			return true
		}
		return false
	})
	b.raft.RegisterObserver(o)
	defer b.raft.DeregisterObserver(o)

	for {
		b.noteLeader()
		select {
		case <-seen:
		case <-b.raft.LeaderCh():
		case <-b.ctx.Done():
			return
		}
	}
}

// noteLeader updates b.leader from raft's state.
func (b *Backend) noteLeader() {
	id, _ := b.Leader()
	term := b.raft.CurrentTerm()
	l := &b.leader

	l.mu.Lock()
	defer l.mu.Unlock()

	// This host may have lost and regained leadership unobserved. The term reveals that.
	if id == l.id && (id != b.node || term == l.term) {
		return
	}

	if id == "" {
		b.log.Info("no leader", "last", l.id)
	} else {
		b.log.Info("new leader", "node", id)
	}

	l.id, l.term, l.since, l.heard = id, term, time.Now(), l.heard || id != ""
	if id != "" {
		l.last = id
	}

	close(l.changed)
	l.changed = make(chan struct{})
	if l.isReady {
		l.ready, l.isReady = make(chan struct{}), false
	}
	if id != b.node {
		return
	}

	ready := l.ready
	b.running.Go(func() { b.prepareToLead(ready) })
}

// prepareToLead closes ready once this host has applied all entries of earlier terms, and so has the latest state.
func (b *Backend) prepareToLead(ready chan struct{}) {
	// Raft never completes a barrier that it accepts during shutdown, so b.ctx must end the wait.
	if err := awaitFuture(b.ctx, b, func() hraft.Future { return b.raft.Barrier(0) }); err != nil {
		return // leadership was lost again; the next term has its own barrier
	}
	b.nudges.broadcast() // tell the followers the new commit index at once
	l := &b.leader
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ready == ready && !l.isReady {
		close(ready)
		l.isReady = true
	}
}

// leaderDeadline returns how long to wait for a leader, and the explanation to give if none appears.
func (b *Backend) leaderDeadline() (until time.Time, why string) {
	b.leader.mu.Lock()
	since := b.leader.since
	lossIsNoted := b.leader.id == ""
	b.leader.mu.Unlock()

	// Leader reports a lost leader just before noteLeader does. Until then, since still refers to the old leader.
	if !lossIsNoted {
		return time.Now().Add(maxPause), "the leader is changing"
	}

	switch voters := b.voters(); {
	case len(voters) == 0:
		return b.opened.Add(contactGrace), "this host is not part of a cluster yet"
	case len(voters) > 1:
		grace := SlowFailover
		if b.majorityAlive != nil && !b.majorityAlive() {
			grace = majorityGrace
		}
		return since.Add(grace), "no majority of the managers " + list(voters) + " can be reached"
	case voters[0] == b.node:
		why := "this host is the only voting manager and cannot elect itself"
		if err := b.logs.diskFullErr(); err != nil {
			why += ": " + err.Error()
		}
		return since.Add(SlowFailover), why
	default:
		// No election can replace the only voter. So wait only for its first heartbeat after Open.
		return b.opened.Add(contactGrace), "host " + voters[0] + ", the only voting manager, does not answer"
	}
}

// LastContact is when this host last heard a leader other than itself, or ceased to lead; zero if never since Open.
func (b *Backend) LastContact() time.Time { return b.raft.LastContact() }

// Term returns the current term.
func (b *Backend) Term() uint64 { return b.raft.CurrentTerm() }

// LastLeader returns the last known leader, or "" if there has been none since Open.
func (b *Backend) LastLeader() string {
	b.leader.mu.Lock()
	defer b.leader.mu.Unlock()
	return b.leader.last
}

// LeaderState is the likelihood that a request is answered now.
type LeaderState int

// The states of a leader.
const (
	LeaderReachable LeaderState = iota // a leader was heard recently or is about to be elected
	LeaderSuspect                      // the leader has fallen silent, or its followers have: they may be busy or dead
	LeaderNone                         // there is no leader
)

// LeaderState estimates from local state whether a request would be answered. It notices a silent leader well before raft
// does.
func (b *Backend) LeaderState() LeaderState {
	leader, known := b.Leader()
	l := &b.leader

	l.mu.Lock()
	since, heard := l.since, l.heard
	l.mu.Unlock()

	// A spare, a non-voter in a large cluster, gets fewer heartbeats, so it must tolerate a longer silence.
	var slack time.Duration
	if isSpare(b.raft, hraft.ServerID(b.node)) {
		slack = spareBeat
	}

	voters := b.voters()
	switch {
	case known && leader == b.node:
		if time.Since(since) > suspectAfter && !b.hearsMajority(voters) {
			return LeaderSuspect
		}
		return LeaderReachable
	case known && time.Since(since) > suspectAfter && time.Since(b.raft.LastContact()) > suspectAfter+slack:
		return LeaderSuspect
	case known, len(voters) == 1 && voters[0] == b.node: // a sole voter elects itself within milliseconds
		return LeaderReachable
	case heard || time.Since(b.opened) > contactGrace+slack:
		return LeaderNone
	}
	return LeaderReachable // just opened: the first heartbeat may still arrive
}

// hearsMajority reports whether a majority of the voters has answered this leader within suspectAfter.
func (b *Backend) hearsMajority(voters []string) bool {
	if b.followers == nil { // a backend without a network leads only itself
		return true
	}

	heard := 0
	for _, id := range voters {
		last := b.followers.beats.lastAnswer(hraft.ServerID(id))
		if id == b.node || time.Since(last) <= suspectAfter {
			heard++
		}
	}
	return 2*heard > len(voters)
}
