package admission

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
)

const (
	// storeLag is how long a new record may wait for the lease or task that backs it. Its owner waits 500 ms for the answer.
	storeLag = 300 * time.Millisecond
	// logAfter is the age from which a violation can no longer be explained by a lagging store.
	logAfter = 5 * time.Second
	// maxLogged bounds the violations that are logged at a time. A worker may have thousands of records.
	maxLogged = 10
	// retryDelay is the pause after a round that left work unfinished.
	retryDelay = time.Second
)

// Await is called when a member has sent records on some networks, before the records are applied and acknowledged. If
// a record has just failed validation, Await waits briefly for its lease or task to reach this host's store.
func (v *Validator) Await(ctx context.Context, from cluster.NodeID, networks []string) {
	for {
		v.mu.Lock()
		storeChanged := v.storeChanged
		v.mu.Unlock()

		for _, network := range v.cfg.Records.WorkerNetworks() {
			if slices.Contains(networks, network) {
				v.Records(network)
			}
		}

		violatedAt := v.newestViolation(from, networks)
		if violatedAt.IsZero() {
			return
		}

		left := time.Until(violatedAt.Add(v.cfg.Cluster.ScaleTimeout(storeLag)))
		if left <= 0 {
			return
		}

		select {
		case <-storeChanged:
		case <-time.After(left):
			return
		case <-ctx.Done():
			return
		}
	}
}

// newestViolation returns when the latest violation in a host's records on some networks arose.
func (v *Validator) newestViolation(owner cluster.NodeID, networks []string) (newest time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()

	for _, network := range networks {
		for o, d := range v.results[network].violations {
			if o.owner == owner && d.since.After(newest) {
				newest = d.since
			}
		}
	}
	return newest
}

// MembersChanged has Run look at the members' roles and addresses now.
func (v *Validator) MembersChanged() { v.wake.Send() }

// Run passes the networks on which a verdict has changed to apply, until ctx ends.
func (v *Validator) Run(ctx context.Context, apply func(ctx context.Context, networks []string) error) {
	changes, err := v.cfg.Store.Watch(ctx, "")
	if err != nil {
		return // the cluster is closed
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { // apart from the loop below, so that Await does not wait for the kernel
		for range changes {
			v.signalStoreChange()
		}
	})

	for {
		var later <-chan time.Time
		if !v.round(ctx, apply) {
			later = time.After(retryDelay)
		}

		select {
		case <-v.wake:
		case <-later:
		case <-ctx.Done():
			return
		}
	}
}

func (v *Validator) signalStoreChange() {
	v.mu.Lock()
	defer v.mu.Unlock()

	close(v.storeChanged)
	v.storeChanged = make(chan struct{})
	v.wake.Send()
}

// round revalidates all workers' records. It reports false if it must run again even if nothing changes.
func (v *Validator) round(ctx context.Context, apply func(context.Context, []string) error) (done bool) {
	caughtUp := v.followEpoch(ctx)

	for _, network := range v.cfg.Records.WorkerNetworks() {
		v.Records(network)
	}

	if stale := v.takeStale(); len(stale) > 0 {
		if err := apply(ctx, stale); err != nil && ctx.Err() == nil {
			v.cfg.Log.Warn("apply workers' endpoints", "networks", stale, "err", err)
		}
	}

	err := v.Block(ctx)
	if err != nil && ctx.Err() == nil {
		v.cfg.Log.Warn("cannot keep workers off closed networks, will retry", "err", err)
	}
	return v.logViolations() && caughtUp && err == nil
}

// followEpoch replaces the facts of an earlier epoch once this host's copy of the store has caught up. It reports false until then.
func (v *Validator) followEpoch(ctx context.Context) bool {
	v.mu.Lock()
	was, epoch := v.facts, v.cfg.Cluster.Epoch()
	v.mu.Unlock()

	if was == nil || was.epoch == epoch {
		return true
	}
	if v.cfg.CatchUp(ctx) != nil {
		return false
	}

	v.mu.Lock()
	defer v.mu.Unlock()

	if now := v.read(); now.epoch == epoch {
		v.facts = now
	}
	return v.facts.epoch == epoch
}

// takeStale returns the networks to apply again, and drops the results of networks without workers' records.
func (v *Validator) takeStale() []string {
	v.mu.Lock()
	defer v.mu.Unlock()

	workers := v.cfg.Records.WorkerNetworks()
	for network := range v.results {
		if !slices.Contains(workers, network) {
			v.storeResult(network, cachedResult{})
			delete(v.results, network)
		}
	}

	defer clear(v.stale)
	return slices.Sorted(maps.Keys(v.stale))
}

// logViolations logs each violation once, after it has lasted for logAfter. It reports false if some are still too new.
func (v *Validator) logViolations() (done bool) {
	v.mu.Lock()
	defer v.mu.Unlock()

	done, logged := true, 0
	for network, r := range v.results {
		for o, d := range r.violations {
			if d.logged || time.Since(d.since) < logAfter {
				done = done && d.logged
				continue
			}

			r.violations[o] = violationState{since: d.since, logged: true}
			logged++
			if logged <= maxLogged {
				v.cfg.Log.Warn("ignoring what a worker says of an endpoint",
					"node", o.owner, "network", network, "endpoint", o.record, "container", o.name, "reason", o.why)
			}
		}
	}

	if logged > maxLogged {
		v.cfg.Log.Warn("ignoring what workers say of more endpoints", "count", logged-maxLogged)
	}
	return done
}
