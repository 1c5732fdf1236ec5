package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/gossip"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/runtime/wait"
)

// pendingJoin is a join or rejoin that was admitted but has not caught up yet.
type pendingJoin struct {
	session *peers.Session // nil if this host cannot listen yet
	backend replica.Backend
	admitReply
}

// joinTimeout bounds a join after its admission. Hosts that join together cause promotions, and on busy machines each
// of those may cost an election.
const joinTimeout = time.Minute

// joinPause is the pause before a step of a join is retried.
const joinPause = 200 * time.Millisecond

// retry repeats try while it fails with a transient error, and returns its last error once ctx has ended.
func retry(ctx context.Context, transient func(error) bool, try func() error) error {
	for {
		err := try()
		if err == nil || !transient(err) {
			return err
		}

		if !wait.Sleep(ctx, joinPause) {
			return err
		}
	}
}

// completeJoin fills this host's replica, joins gossip and fetches the endpoint records.
func (lc *lifecycle) completeJoin(ctx context.Context, r pendingJoin) error {
	s, self := r.session, lc.local.Self().ID
	var first, others []gossip.Peer
	var met []Node
	for _, n := range r.Nodes {
		p := gossip.Peer{ID: string(n.ID), Addr: n.Addr}
		switch {
		case n.ID == r.Member:
			first, met = append(first, p), append(met, n)
		case n.ID != self && slices.Contains(r.Alive, n.ID):
			others, met = append(others, p), append(met, n)
		}
	}

	transient := func(err error) bool { return errdefs.IsUnavailable(err) && lc.peers.Session() == s }
	steps := []func() error{
		func() error { return r.replicate(ctx, lc.local.State(), transient) },
		func() error { // a member on a busy host may take longer than gossip waits for a stream
			return retry(ctx, transient, func() error { _, err := s.Gossip.Join(ctx, first); return err })
		},
		func() error { // gossip would reach the others anyway, but direct contact is faster
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			s.Gossip.Join(short, others)
			return nil
		},
		func() error {
			return retry(ctx, transient, func() error { return lc.presence.Fetch(ctx, s, r.Member, nil) })
		},
	}

	errs := make(chan error, len(steps))
	for _, step := range steps {
		go func() { errs <- step() }()
	}

	var all []error
	for range steps {
		all = append(all, <-errs)
	}

	if err := errors.Join(all...); err != nil {
		return err
	}

	lc.awaitNoticed(ctx, s, met)
	return nil
}

// replicate has a manager added to raft, and waits for this host's copy of the store.
func (r pendingJoin) replicate(ctx context.Context, st statedir.State, transient func(error) bool) error {
	if st.Feed != st.Self.IsWorker() {
		return nil // its role has changed in the other partition: see ownRole
	}

	index := uint64(r.Rev)
	if !st.Feed {
		err := retry(ctx, transient, func() (err error) {
			index, err = replica.AskLearner(ctx, r.session, r.Member, st.Self.ID)
			return err
		})
		if err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, opTimeout) // there is a leader, but a firewall may keep it out
	defer cancel()
	return r.backend.WaitApplied(ctx, index)
}

// awaitNoticed waits until the others consider this host alive, so that their next Publish includes it. Slow members
// are skipped; their records arrive by gossip.
func (lc *lifecycle) awaitNoticed(ctx context.Context, s *peers.Session, others []Node) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := callMet.DoAll(ctx, s, others, struct{}{}); err != nil {
		lc.log.Debug("a member does not see this host yet", "err", err)
	}
}
