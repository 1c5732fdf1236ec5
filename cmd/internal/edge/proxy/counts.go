package proxy

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// counts are a route's. A request is counted with its answer's header, so that a stream does not wait for its end.
type counts struct {
	requests [10]atomic.Uint64
	errors   atomic.Uint64
	latency  []atomic.Uint64
	sum      atomic.Int64
}

func newCounts() *counts { return &counts{latency: make([]atomic.Uint64, len(wire.LatencyBuckets)+1)} }

func (c *counts) add(status int, failed bool, took time.Duration) {
	c.requests[status/100].Add(1)
	if failed {
		c.errors.Add(1)
	}

	bucket, _ := slices.BinarySearch(wire.LatencyBuckets, took)
	c.latency[bucket].Add(1)
	c.sum.Add(int64(took))
}

func (c *counts) read(route, service string) wire.Counts {
	out := wire.Counts{Route: route, Service: service, Requests: map[int]uint64{}, Errors: c.errors.Load(), Sum: time.Duration(c.sum.Load())}
	for class := range c.requests {
		if n := c.requests[class].Load(); n > 0 {
			out.Requests[class] = n
		}
	}
	for i := range c.latency {
		out.Latency = append(out.Latency, c.latency[i].Load())
	}
	return out
}
