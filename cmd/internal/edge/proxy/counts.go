package proxy

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/traffic"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// counts holds the request metrics of one route. A request is counted when its response header is written, so that a
// long-lived stream shows up before it ends.
type counts struct {
	requests [10]atomic.Uint64 // by status class: 2 for 2xx, and so on
	errors   atomic.Uint64     // requests that the proxy failed itself
	latency  []atomic.Uint64   // a counter for each of wire.LatencyBuckets, and one for slower requests
	sum      atomic.Int64      // the total latency, in nanoseconds
	recent   traffic.Window    // see outcome.go
	times    [traffic.Buckets]atomic.Uint64
	paths    traffic.Paths
	check    checkState
}

func newCounts() *counts { return &counts{latency: make([]atomic.Uint64, len(wire.LatencyBuckets)+1)} }

// add records one request.
func (c *counts) add(status int, failed bool, took time.Duration) {
	c.requests[status/100].Add(1)
	if failed {
		c.errors.Add(1)
	}

	bucket, _ := slices.BinarySearch(wire.LatencyBuckets, took)
	c.latency[bucket].Add(1)
	c.times[traffic.BucketOf(took)].Add(1)
	c.sum.Add(int64(took))
}

// read returns the current values, labeled with a route and a service name.
func (c *counts) read(route, service string) wire.Counts {
	out := wire.Counts{
		Route:       route,
		Service:     service,
		Requests:    map[int]uint64{},
		Times:       map[int]uint64{},
		Errors:      c.errors.Load(),
		Recent:      c.recent.Samples(time.Now()),
		FailedCheck: c.check.failure.Load(),
		Sum:         time.Duration(c.sum.Load()),
	}
	for class := range c.requests {
		if n := c.requests[class].Load(); n > 0 {
			out.Requests[class] = n
		}
	}
	for i := range c.latency {
		out.Latency = append(out.Latency, c.latency[i].Load())
	}
	for bucket := range c.times {
		if n := c.times[bucket].Load(); n > 0 {
			out.Times[bucket] = n
		}
	}
	return out
}
