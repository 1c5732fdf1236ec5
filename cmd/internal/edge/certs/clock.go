package certs

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
)

var callTime = rpc.Call[struct{}, time.Time]{Name: "edge/time", Callers: rpc.Managers, Idempotent: true, MaxResponse: 100}

// Handler tells the leader this host's time.
func Handler() rpc.Handler {
	return callTime.Handle(func(context.Context, struct{}) (time.Time, error) { return time.Now(), nil })
}

// clock tells another's time. Once it is set, no step of this host's clock moves it.
type clock struct {
	mu       sync.Mutex
	was      time.Time
	readHere time.Time // for its monotonic part
}

func (c *clock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.readHere.IsZero() {
		return time.Now().UTC()
	}
	return c.was.Add(time.Since(c.readHere))
}

// set prefers this host's time while that is close, since another's arrives late, and rounded.
func (c *clock) set(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.readHere = time.Now(); t.Sub(c.readHere).Abs() < 30*time.Second {
		t = c.readHere
	}
	c.was = t.UTC()
}

// commonTime returns the median of the live managers' clocks. Of two in the middle, the one nearer to this host's counts.
func (i *Issuer) commonTime(ctx context.Context) time.Time {
	var others []node.Node
	for _, m := range i.Cluster.Members() {
		if m.Alive() && !m.IsWorker() && m.ID != i.Cluster.Self().ID {
			others = append(others, m.Node)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	answers, _ := callTime.DoAll(ctx, i.Peers, others, struct{}{})

	own := time.Now().UTC()
	times := []time.Time{own}
	for _, t := range answers {
		times = append(times, t)
	}
	slices.SortFunc(times, time.Time.Compare)

	if upper := times[len(times)/2]; !own.Before(upper) {
		return upper
	}
	return times[(len(times)-1)/2]
}

// cached holds what many jobs ask for at once.
type cached[T any] struct {
	mu    sync.Mutex
	value T
	at    time.Time
}

// get returns the last value, or that of fetch if it is older than age.
func (r *cached[T]) get(age time.Duration, fetch func() T) T {
	r.mu.Lock()
	defer r.mu.Unlock()

	if time.Since(r.at) > age {
		r.value = fetch()
		r.at = time.Now()
	}
	return r.value
}
