package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store/raft"
)

// Leader returns the raft leader and whether there is one. With an external store, such as etcd, the ID is empty, and
// the boolean reports whether that store is usable. A halted cluster has no leader: its state was found to be rolled
// back, so it refuses writes until an operator steps in; see Fork.
func (rep *LocalStore) Leader() (node.ID, bool) {
	id, ok := leaderOf(rep.Backend())
	if rep.Histories.halted() != nil {
		return "", false
	}
	return node.ID(id), ok
}

// Leads reports whether this host performs the leader's duties. With an external store every host does.
func (rep *LocalStore) Leads() bool { return leads(rep.Backend()) && rep.Histories.halted() == nil }

// HasLeader reports whether store requests can be expected to succeed.
func (rep *LocalStore) HasLeader() bool {
	return leaderState(rep.Backend()) == raft.LeaderReachable && rep.Histories.halted() == nil
}

// ScaleTimeout lengthens the timeout of a store request if some members are far away.
func (rep *LocalStore) ScaleTimeout(onLAN time.Duration) time.Duration {
	return rep.peers.ScaleTimeout(onLAN)
}

// leaderCheck is how often WithLeader checks the leader.
const leaderCheck = 50 * time.Millisecond

// errNoLeader is the cause with which WithLeader cancels its context.
var errNoLeader = fmt.Errorf("no leader can be heard: %w", errdefs.ErrUnavailable)

// WithLeader returns a context for store requests that is canceled once no answer can be expected: at once if there is no
// leader, and after patience if the leader is silent or the next one is being elected.
func (rep *LocalStore) WithLeader(ctx context.Context, patience time.Duration) (context.Context, context.CancelFunc) {
	out, cancel := context.WithCancelCause(ctx)
	done := func() { cancel(context.Canceled) }
	if rep.outlook() == raft.LeaderNone {
		cancel(errNoLeader)
		return out, done
	}

	began := time.Now()
	go func() { // ends with the context
		for range wait.Every(out, leaderCheck) {
			p := rep.outlook()
			if p == raft.LeaderNone || p == raft.LeaderSuspect && time.Since(began) > patience {
				cancel(errNoLeader)
				return
			}
		}
	}()
	return out, done
}

// outlook is the leader's state, corrected by what is known of the voters. Raft takes seconds to give a leader up, and more to elect
// the next. That is worth waiting for only while a majority is alive.
func (rep *LocalStore) outlook() raft.LeaderState {
	if rep.Histories.halted() != nil {
		return raft.LeaderNone
	}

	b := rep.Backend()
	state := leaderState(b)
	q, elects := b.(Quorum) // false for an external store
	if state == raft.LeaderReachable || !elects || b.Usable() != nil {
		return state
	}

	leaderless := min(time.Since(q.LastContact()), time.Since(rep.OpenedAt()))
	electionHasFailed := state == raft.LeaderNone && leaderless > raft.SlowFailover
	if electionHasFailed || !rep.majorityAlive() {
		return raft.LeaderNone
	}
	return raft.LeaderSuspect
}

// LeaderExpected reports whether there is a leader, or one is likely to be elected soon.
func (rep *LocalStore) LeaderExpected() bool { return rep.outlook() != raft.LeaderNone }

// majorityAlive reports whether this host reaches a majority of the voters.
func (rep *LocalStore) majorityAlive() bool {
	voters, alive := 0, 0
	for _, p := range rep.Configuration() {
		if id := node.ID(p.ID); p.Voter {
			voters++
			if id == rep.local.Self().ID || rep.peers.Alive(id) {
				alive++
			}
		}
	}
	return alive > voters/2
}

// Term returns the current raft term, or 0 with an external store.
func (rep *LocalStore) Term() uint64 { return termOf(rep.Backend()) }

// Stopped returns the error that stopped this host's local store, or nil. A local store stops at an entry from a newer
// version of minictl that it cannot apply, because skipping it would make the local stores diverge.
func (rep *LocalStore) Stopped() error {
	if q, ok := rep.Backend().(Quorum); ok && q.Err() != nil {
		return q.Err()
	}
	return checkFormat(rep.Backend())
}

// LeaderElsewhere asks the live managers for a leader that this host cannot reach. who is that leader's name. how is a
// phrase for an error message, which says whether the leader itself has answered or another manager has named it.
func (rep *LocalStore) LeaderElsewhere(ctx context.Context) (who, how string, ok bool) {
	for id, r := range rep.askLive(ctx, callTimeout) {
		if !rep.local.IsManager(id) {
			continue
		}

		switch leader := node.ID(r.Leader); leader {
		case "", rep.local.Self().ID:
		case id:
			return rep.local.NameOf(id), "and answers", true
		default:
			return rep.local.NameOf(leader), "as " + rep.local.NameOf(id) + " says", true
		}
	}
	return "", "", false
}

// Configuration returns raft's peers: the voters, and the learners, which replicate without a vote. An external store
// has none.
func (rep *LocalStore) Configuration() []raft.Peer { return peersOf(rep.Backend()) }

// IsPeer reports whether a node is a voter or a learner.
func (rep *LocalStore) IsPeer(id node.ID) bool {
	for _, p := range peersOf(rep.Backend()) {
		if p.ID == string(id) {
			return true
		}
	}
	return false
}

// IsVoter reports whether a node votes.
func (rep *LocalStore) IsVoter(id node.ID) bool { return isVoter(rep.Backend(), id) }
