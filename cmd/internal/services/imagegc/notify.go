package imagegc

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/runtime/wait"
)

// callWake tells a worker to reconcile its images. A worker cannot watch the stacks' releases itself, because its part of
// the store has none.
var callWake = rpc.Call[struct{}, struct{}]{Name: "retain/wake", Callers: rpc.Managers, Idempotent: true}

const wakeTimeout = 10 * time.Second

// Handler lets managers wake this host's Collector.
func (c *Collector) Handler() rpc.Handler {
	return callWake.Handle(func(context.Context, struct{}) (struct{}, error) {
		c.changed.Send()
		return struct{}{}, nil
	})
}

// runNotifier wakes all workers after each change, and retries a worker until it is reached. Every manager does so, so
// that no manager depends on another.
func (c *Collector) runNotifier(ctx context.Context) {
	var unreached []cluster.NodeID
	backoff := wait.Backoff{Min: time.Second, Max: 30 * time.Second}
	for {
		var retry <-chan time.Time
		if len(unreached) > 0 {
			retry = time.After(backoff.Next())
		}

		wakeAll := false
		select {
		case <-retry:
		case <-c.workersOutdated:
			wakeAll = !c.cfg.Cluster.Self().IsWorker() // only managers may make the call
			backoff.Reset()
		case <-ctx.Done():
			return
		}

		var workers []cluster.Member
		for _, member := range c.cfg.Cluster.Members() {
			if member.IsWorker() && (wakeAll || slices.Contains(unreached, member.ID)) {
				workers = append(workers, member)
			}
		}
		unreached = c.wakeWorkers(ctx, workers)
	}
}

// wakeWorkers calls the workers in parallel, and returns the workers that are down or did not answer.
func (c *Collector) wakeWorkers(ctx context.Context, workers []cluster.Member) (unreached []cluster.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, wakeTimeout)
	defer cancel()

	reached := make([]bool, len(workers))
	var calls sync.WaitGroup
	for i, worker := range workers {
		if !worker.Alive() {
			continue
		}
		calls.Go(func() {
			_, err := callWake.Do(ctx, c.cfg.Peers, worker.ID, struct{}{})
			reached[i] = err == nil
		})
	}
	calls.Wait()

	for i, worker := range workers {
		if !reached[i] {
			unreached = append(unreached, worker.ID)
		}
	}
	return unreached
}
