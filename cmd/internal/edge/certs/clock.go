package certs

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// callTime is the RPC with which the leader asks another manager for its time.
var callTime = rpc.Call[struct{}, time.Time]{Name: "edge/time", Callers: rpc.Managers, Idempotent: true, MaxResponse: 100}

// Handler returns the RPC handler that tells the leader this host's time.
func Handler() rpc.Handler {
	return callTime.Handle(func(context.Context, struct{}) (time.Time, error) { return time.Now(), nil })
}

// clock follows a remote time, either the ACME server's or the managers' median, so that certificates do not depend
// on the leader's wall clock being right. Once set, a clock advances with the monotonic clock, and ignores jumps of
// the wall clock. Until then it shows the local time.
type clock struct {
	mu    sync.Mutex
	base  time.Time // the time that the clock was last set to
	setAt time.Time // the local time of that moment, kept for its monotonic reading
}

func (c *clock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.setAt.IsZero() {
		return time.Now().UTC()
	}
	return c.base.Add(time.Since(c.setAt))
}

func (c *clock) set(remote time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.setAt = time.Now()
	if remote.Sub(c.setAt).Abs() < 30*time.Second {
		// The clocks agree. Prefer the local time, because the remote time arrives late and rounded.
		c.base = c.setAt.UTC()
	} else {
		c.base = remote.UTC()
	}
}

// syncClock sets r.clusterClock to the managers' median time, unless that was done within maxAge.
func (r *reconciler) syncClock(ctx context.Context, maxAge time.Duration) {
	r.lastClockSync.get(maxAge, func() struct{} {
		// All jobs share the result, so the cancellation of one job must not cut the query short.
		r.clusterClock.set(r.medianManagerTime(context.WithoutCancel(ctx)))
		return struct{}{}
	})
}

// medianManagerTime returns the median of the times of this host and of the other managers that respond.
func (i *Issuer) medianManagerTime(ctx context.Context) time.Time {
	var otherManagers []node.Node
	for _, member := range i.Cluster.Members() {
		isLiveManager := member.Alive() && !member.IsWorker()
		if isLiveManager && member.ID != i.Cluster.Self().ID {
			otherManagers = append(otherManagers, member.Node)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	responses, _ := callTime.DoAll(ctx, i.Peers, otherManagers, struct{}{})

	local := time.Now().UTC()
	times := []time.Time{local}
	for _, t := range responses {
		times = append(times, t)
	}
	slices.SortFunc(times, time.Time.Compare)

	// An even number of times has two in the middle. Take the one that is nearer to the local time.
	lower := times[(len(times)-1)/2]
	upper := times[len(times)/2]
	if local.Before(upper) {
		return lower
	}
	return upper
}

// isClockSet reports whether now is plausible. A clock that shows a time before this code was written was never set.
func isClockSet(now time.Time) bool {
	return !now.Before(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
}

// later returns the later of two times.
func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
