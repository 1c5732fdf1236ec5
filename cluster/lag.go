package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/rpc"
)

// lagWait bounds how long Lags waits for answers.
const lagWait = 300 * time.Millisecond

// Lags returns how many entries each live member is behind the most advanced one. Members that do not answer are
// omitted.
func (c *Cluster) Lags(ctx context.Context) map[NodeID]uint64 {
	most := c.decider().AppliedIndex()
	have := map[NodeID]uint64{c.Self().ID: most}
	for id, r := range c.askLive(ctx, lagWait) {
		have[id] = r.Index
		most = max(most, r.Index)
	}
	out := map[NodeID]uint64{}
	for id, index := range have {
		out[id] = most - index
	}
	return out
}

// askLive asks all live members in parallel for their applied index and leader. Members that do not answer in time are
// omitted.
func (c *Cluster) askLive(ctx context.Context, wait time.Duration) map[NodeID]appliedBody {
	out := map[NodeID]appliedBody{}
	s := c.session()
	if s == nil {
		return out
	}

	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, n := range c.live() {
		wg.Go(func() {
			r, err := rpc.Call[appliedBody, appliedBody](ctx, s.client, string(n.ID), callApplied, appliedBody{}, true)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			out[n.ID] = r
		})
	}
	wg.Wait()
	return out
}

// Term returns the current raft term, or 0 with an external store.
func (c *Cluster) Term() uint64 { return c.decider().Term() }
