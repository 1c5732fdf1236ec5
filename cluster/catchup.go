package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/gossip"
	"github.com/minictl/minictl/cluster/peers"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/rpc"
)

// pendingJoin is a join or rejoin that was admitted but has not caught up yet.
type pendingJoin struct {
	session *peers.Session // nil if this host cannot listen yet
	backend replica.Backend
	admitReply
}

// joinAttempts is how often a joining host tries to start gossip with the member that admitted it.
const joinAttempts = 5

// joinPause is the pause before a retry while there is no leader.
const joinPause = 200 * time.Millisecond

// completeJoin makes this host a learner, joins gossip and fetches the endpoint records.
func (lc *lifecycle) completeJoin(ctx context.Context, r pendingJoin) error {
	s, self := r.session, lc.local.Self().ID
	var first, others []gossip.Peer
	for _, n := range r.Nodes {
		p := gossip.Peer{ID: string(n.ID), Addr: n.Addr}
		switch {
		case n.ID == r.Member:
			first = append(first, p)
		case n.ID != self && slices.Contains(r.Alive, n.ID):
			others = append(others, p)
		}
	}

	steps := []func() error{
		func() error {
			for {
				index, err := replica.AskLearner(ctx, s.Client(), r.Member, self)
				if err == nil {
					return r.backend.WaitApplied(ctx, index)
				}
				// Concurrent joins cause promotions, which may change the leader.
				if !errdefs.IsUnavailable(err) || lc.peers.Session() != s {
					return err
				}
				select {
				case <-time.After(joinPause):
				case <-ctx.Done():
					return err
				}
			}
		},
		func() (err error) {
			for range joinAttempts { // a member on a busy host may take longer than gossip waits for a stream
				if _, err = s.Gossip.Join(ctx, first); err == nil || ctx.Err() != nil || lc.peers.Session() != s {
					break
				}
			}
			return err
		},
		func() error { // gossip would reach the others anyway, but direct contact is faster
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			s.Gossip.Join(short, others)
			return nil
		},
		func() error { return lc.presence.Fetch(ctx, s.Client(), r.Member, nil) },
	}

	errs := make(chan error, len(steps))
	for _, step := range steps {
		go func() { errs <- step() }()
	}

	var all []error
	for range steps {
		all = append(all, <-errs)
	}

	lc.presence.ProbeUnseen(lc.local.Known()) // the fetch included the records of members that are down
	if err := errors.Join(all...); err != nil {
		return err
	}

	lc.awaitNoticed(ctx, s, append(first, others...))
	return nil
}

// awaitNoticed waits until the others consider this host alive, so that their next Publish includes it. Slow members
// are skipped; their records arrive by gossip.
func (lc *lifecycle) awaitNoticed(ctx context.Context, s *peers.Session, others []gossip.Peer) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, p := range others {
		wg.Go(func() {
			if _, err := rpc.Call[struct{}, struct{}](ctx, s.Client(), p.ID, callMet, struct{}{}, true); err != nil {
				lc.log.Debug("a member does not see this host yet", "node", p.ID, "err", err)
			}
		})
	}
	wg.Wait()
}
