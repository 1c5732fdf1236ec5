package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/raft"
	"github.com/minictl/minictl/cluster/rpc"
)

// lagWait bounds how long Lags waits for answers.
const lagWait = 300 * time.Millisecond

// Lags returns how many entries each live member is behind the most advanced one. Members that do not answer are
// omitted.
func (c *Cluster) Lags(ctx context.Context) map[NodeID]uint64 {
	most := c.replica().AppliedIndex()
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

// serveApplied waits for the requested index, and returns this host's applied index and leader.
func (c *Cluster) serveApplied(ctx context.Context, r appliedBody) (appliedBody, error) {
	b := c.replica()
	if r.Index > 0 {
		if err := b.WaitApplied(ctx, r.Index); err != nil {
			return appliedBody{}, err
		}
	}

	reply := appliedBody{Index: b.AppliedIndex()}
	if leader, led := leaderOf(b); led && prospectOf(b) == raft.Answered {
		reply.Leader = leader
	}
	return reply, nil
}

// Synced waits until every live member has applied what the leader had applied at the time of the call.
func (c *Cluster) Synced(ctx context.Context) error {
	b, s := c.replica(), c.session()
	if s == nil {
		return nil
	}

	index := b.AppliedIndex()
	if !leads(b) {
		leader, ok := leaderOf(b)
		if !ok {
			return fmt.Errorf("wait for all members: no leader answers: %w", errdefs.ErrUnavailable)
		}
		reply, err := rpc.Call[appliedBody, appliedBody](ctx, s.client, leader, callApplied, appliedBody{}, true)
		if err != nil {
			return fmt.Errorf("wait for all members: %w", err)
		}
		index = reply.Index
	}

	live := c.live()
	errs := make(chan error, len(live)+1)
	go func() { errs <- b.WaitApplied(ctx, index) }()
	for _, n := range live {
		go func() {
			_, err := rpc.Call[appliedBody, appliedBody](ctx, s.client, string(n.ID), callApplied, appliedBody{Index: index}, true)
			if err != nil {
				err = fmt.Errorf("node %s: %w", n.Name, err)
			}
			errs <- err
		}()
	}

	var all []error
	for range len(live) + 1 {
		all = append(all, <-errs)
	}

	if err := errors.Join(all...); err != nil {
		return fmt.Errorf("wait for all members: %w", err)
	}
	return nil
}
