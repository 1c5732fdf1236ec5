package replica

import (
	"context"
	"sync"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/stable"
)

// Steady returns the store for readers that running traffic depends on. A host that rejoins its cluster after `cluster
// recover` discards its copy of the store, so Store is empty and then replays the cluster's log. Steady shows the
// discarded state meanwhile, and moves to the new one in a single step.
func (rep *LocalStore) Steady() store.Store { return rep.steady.store }

// ExpectRefill says that the next backend starts empty, and is complete once it has rev.
func (rep *LocalStore) ExpectRefill(rev store.Revision) { rep.steady.refill = rev }

// steady holds the store that Steady returns. It switches to a new backend only once that backend has caught up.
type steady struct {
	store  *stable.Store
	refill store.Revision // the revision that the next backend must reach before it is used; 0: none

	cancel  context.CancelFunc // ends the wait for a backend; nil before the first
	waiting sync.WaitGroup
}

// replace moves to b: at once if it is known to be complete or no refill is expected, else when it has caught up.
func (s *steady) replace(b Backend, complete bool) {
	s.stopWaiting()

	rev := s.refill
	s.refill = 0
	if complete || rev == 0 {
		s.store.Replace(b)
		return
	}

	var ctx context.Context
	ctx, s.cancel = context.WithCancel(context.Background())
	s.waiting.Go(func() {
		if b.WaitApplied(ctx, uint64(rev)) == nil {
			s.store.Replace(b)
		}
	})
}

func (s *steady) close() {
	s.stopWaiting()
	s.store.Close()
}

func (s *steady) stopWaiting() {
	if s.cancel != nil {
		s.cancel()
	}
	s.waiting.Wait()
}
