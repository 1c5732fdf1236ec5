package proxy

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/httpprobe"
	"github.com/minictl/minictl/runtime/wait"
)

// This file has the active health checks. A quiet site has too few requests to show that it is broken or has recovered.
// So one of the cluster's proxies checks the routes every minute, and any proxy checks a route after a visitor's
// request has failed. A check sends the same probe as a deploy, and never replays a visitor's request.
//
// A route's Check option is the path to request: empty for the route's own path, or api.CheckOff for no checks. Each
// answer gets an api.Grade. From worst to best:
//   - broken (5xx, endless redirects, no HTTP, or any 4xx for a path that Check names) and slow (timed out) fail.
//   - rejected (400) fails only if the path has done better before, because some healthy servers always answer so.
//   - answered (another 4xx) and good pass.

const (
	checkInterval = time.Minute
	checkTimeout  = 10 * time.Second
	// recheckInterval is the least time between two checks of a route.
	recheckInterval = 3 * time.Second
	// checkGrace is how long a check must keep failing to be reported.
	checkGrace = 3 * recheckInterval
	// maxCheckedRoutes limits the regular checks of a service, which may have thousands of routes. Routes whose
	// Check option names a path are checked even beyond the limit.
	maxCheckedRoutes = 8
)

// checkState holds the results of one route's checks.
type checkState struct {
	failure atomic.Pointer[api.ProbeResult] // nil unless the check keeps failing

	running sync.Mutex // held by checkUntilHealthy, which alone uses the fields below
	turn    int        // chooses the upstream
	best    api.Grade  // the best-ranked answer that the check has had
	path    string     // the route's Check option at the time that best was reached
}

// checkRoutes checks the routes at intervals, while the routing table assigns the regular checks to this proxy.
func (p *Proxy) checkRoutes() {
	for range wait.Every(p.done, checkInterval) {
		t := p.table.Load()
		if !t.ChecksRoutes {
			continue
		}

		checked := map[string]int{}
		for _, route := range t.Routes {
			checked[route.Service]++
			if checked[route.Service] <= maxCheckedRoutes || route.Check != "" {
				p.startCheck(t.routes[route.Host+route.Path])
			}
		}
	}
}

// isChecked reports whether the route should be checked. A route without replicas is reported by the status anyway.
func (r *route) isChecked() bool {
	return r.Check != api.CheckOff && !r.Maintenance && len(r.upstreams) > 0
}

// startCheck checks a route in the background, unless that is under way.
func (p *Proxy) startCheck(r *route) {
	if r.isChecked() && r.counts.check.running.TryLock() {
		go p.checkUntilHealthy(r.key, r.counts)
	}
}

// checkUntilHealthy repeats a route's check until it passes, or the route is removed or no longer checked. The caller
// must have locked counts.check.running, which checkUntilHealthy unlocks.
func (p *Proxy) checkUntilHealthy(key string, counts *counts) {
	state := &counts.check
	defer state.running.Unlock()
	defer state.failure.Store(nil)
	state.turn++ // each call moves on to the next upstream; the retries below do not

	var failingSince time.Time
	for wait.Sleep(p.done, recheckInterval) {
		r := p.table.Load().routes[key]
		// A route keeps its counts across updates of the table. Different counts mean that the route was added anew.
		if r == nil || r.counts != counts || !r.isChecked() {
			return
		}

		began := time.Now()
		result, fails := r.check()
		if !fails {
			return
		}
		failingSince = cmp.Or(failingSince, began) // the wait for an answer that never came counts too
		if time.Since(failingSince) >= checkGrace {
			state.failure.Store(&result)
		}
	}
}

// upstreamToCheck takes the route's upstreams in turn, on whichever host they are. If possible, it takes one that gets visitors.
func (r *route) upstreamToCheck(turn int) *upstream {
	var candidates []*upstream
	for i, u := range r.upstreams {
		if u.isSound() && !r.replicas[i].Standby {
			candidates = append(candidates, u)
		}
	}
	if len(candidates) == 0 {
		candidates = r.upstreams
	}
	return candidates[turn%len(candidates)]
}

// check probes one of the route's upstreams, which are the replicas that it forwards to.
func (r *route) check() (result api.ProbeResult, fails bool) {
	state := &r.counts.check
	u := r.upstreamToCheck(state.turn)

	// The context u.inTable ends when the upstream is removed from the routing table.
	ctx, cancel := context.WithTimeout(u.inTable, checkTimeout) // an open connection would delay the replica's stop
	defer cancel()
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return u.dial(ctx, checkTimeout) }
	checked := api.Route{Host: r.Host, Path: r.Path, Plain: r.Plain, Strip: r.Strip, RouteOptions: api.RouteOptions{Check: r.Check}}
	result = httpprobe.Replica(ctx, dial, checked)

	grade := result.Grade(checked)
	// FailsAfter needs the path's best grade to judge a 400. Start afresh if the Check option has changed.
	if state.path != r.Check || grade > state.best {
		state.path = r.Check
		state.best = grade
	}
	if grade == api.GradeGood {
		// Visitors' failed requests count as signs of an outage if their path is known to have worked.
		r.counts.paths.Worked(http.MethodGet, cmp.Or(r.Check, r.Path, "/"))
	}
	return result, grade.FailsAfter(state.best) && !u.isRemoved()
}
