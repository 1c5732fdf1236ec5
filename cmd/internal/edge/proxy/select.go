package proxy

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A request to another host pays for the tunnel and for the distance, so a proxy prefers the replicas on its own host. It sees only
// its own requests, and a remote replica probably has those of its own host's proxy too.

const (
	// remoteWeight is how many times busier than a remote upstream a local one may be, and still get a request.
	remoteWeight = 8
	// slowResponse is a wait at which crossing hosts costs less than queueing. A local upstream then only wins ties.
	slowResponse = 50 * time.Millisecond
)

// preference is what a request asks of its upstream, beside being idle.
type preference struct {
	session *upstream // the upstream of the client's sticky session, or nil
	isLocal bool
}

// preference returns the request's preference. A stream or a new sticky session will load its upstream for long after the response
// header, which selectUpstream does not see. So those are spread over all hosts.
func (x *exchange) preference() preference {
	header := x.req.Header
	isStream := header.Get("Upgrade") != "" || strings.Contains(header.Get("Accept"), "text/event-stream") || isGRPC(x.req)
	return preference{session: x.preferred, isLocal: !isStream && !x.route.Sticky}
}

// selectUpstream returns the upstream with the lowest cost, or nil if all upstreams are excluded. Ties are broken
// round-robin. hasFallback reports whether there was more than one candidate.
func (r *route) selectUpstream(prefer preference, excluded []*upstream) (best *upstream, hasFallback bool) {
	var lowestCost int64
	start := int(r.roundRobin.Add(1) % (1 << 30))
	for offset := range r.upstreams {
		i := (start + offset) % len(r.upstreams)
		if slices.Contains(excluded, r.upstreams[i]) {
			continue
		}

		hasFallback = best != nil
		cost := r.cost(i, prefer)
		if best == nil || cost < lowestCost {
			best = r.upstreams[i]
			lowestCost = cost
		}
	}
	return best, hasFallback
}

// cost ranks the route's upstream i for a new request.
func (r *route) cost(i int, prefer preference) int64 {
	const penalty = 1 << 40 // exceeds any load

	u := r.upstreams[i]
	// Errors are quick, so a broken local replica would never seem busy, and would fail all of its host's visitors.
	load := u.pending.load(prefer.isLocal && r.replicas[i].Local && !u.gives5xx.Load())
	failure := u.recentFailure()
	switch {
	case u.hang.isHung():
		return load + 3*penalty
	case u == prefer.session && (failure == nil || !failure.unreachable):
		return -1 // one visitor's failed request must not move the sessions of all others
	case r.replicas[i].Standby:
		return load + 2*penalty // nor must it send all others to another release
	case failure != nil:
		return load + penalty
	}
	return load
}

// pendingRequests are the requests that wait for an upstream's response header.
type pendingRequests struct {
	count atomic.Int64 // changed under mu

	mu     sync.Mutex
	since  time.Time     // when count was last 0
	starts time.Duration // the sum of the requests' start times, each counted from since
	last   time.Duration // how long the last request that has ended had to wait
}

// begin adds a request, and returns the argument for end.
func (p *pendingRequests) begin() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.count.Add(1) == 1 {
		p.since = time.Now()
		return 0
	}
	start := time.Since(p.since)
	p.starts += start
	return start
}

func (p *pendingRequests) end(start time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.count.Add(-1)
	p.starts -= start
	p.last = time.Since(p.since) - start
}

// isSlow reports whether the last response has taken long, or the pending requests have so far, on average.
func (p *pendingRequests) isSlow() bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	count := time.Duration(p.count.Load())
	if count == 0 {
		return false
	}
	waited := count*time.Since(p.since) - p.starts // the difference is right even if both terms have overflowed
	return p.last >= slowResponse || waited/count >= slowResponse
}

// load weighs the requests, including the one that is about to be sent.
func (p *pendingRequests) load(isLocal bool) int64 {
	count := p.count.Load() + 1
	switch {
	case !isLocal:
		return count * remoteWeight
	case p.isSlow():
		return count*remoteWeight - 1
	}
	return count
}
