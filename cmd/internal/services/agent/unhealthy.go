package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// A failing health check often says that something else is down, such as the database, or that the check itself is broken. So a
// compose replica runs on, and only loses its traffic to the replicas that are healthy.

// unhealthyPause is the interval at which the runner of an unhealthy container looks at the service's other replicas.
const unhealthyPause = 500 * time.Millisecond

// unhealthyState is a runner's state while its container is unhealthy.
type unhealthyState struct {
	since        time.Time // by this runner's clock, which a step of the host's does not affect
	isWithdrawn  bool
	isLastResort bool // it has its service's traffic, because no other replica serves
}

// judgeUnhealthy returns why an unhealthy container has to stop, or "" if it runs on.
func (r *runner) judgeUnhealthy(ctx context.Context, t *object.Task, o observed) (why string) {
	if !t.Rules().RunsOnWhenUnhealthy {
		return r.judgeSlowStart(t, o.check)
	}
	if r.unhealthy.since.IsZero() {
		r.unhealthy.since = time.Now()
	}

	service, err := r.a.service(ctx, t.Service)
	if err != nil || service == nil || r.isStartingOnData(t) {
		return ""
	}
	rules := replica.RulesOf(t.Spec, service.Spec.Labels, false) // the labels change without a new task
	hasBeenHealthy := r.reported.State == swarm.TaskStateRunning
	if rules.RestartsUnhealthy && hasBeenHealthy && time.Since(r.unhealthy.since) >= rules.RestartUnhealthyAfter {
		return api.TaskUnhealthy
	}
	return ""
}

// isStartingOnData is volumebinding.IsStartingOnData for a container that has a process.
func (r *runner) isStartingOnData(t *object.Task) bool {
	r.a.mu.Lock()
	tasks := slices.Collect(maps.Values(r.a.view.Tasks))
	r.a.mu.Unlock()

	now := *t
	now.Status = r.reported
	if now.State() != swarm.TaskStateRunning { // the runner may have yet to report the start
		now.Status.State = swarm.TaskStateStarting
		now.Status.PID = max(now.Status.PID, 1)
	}
	return volumebinding.IsStartingOnData(&now, tasks)
}

// reportHealth reports that a container which runs on has turned unhealthy, or healthy again.
func (r *runner) reportHealth(t *object.Task, o observed) {
	isUnhealthy := t.Rules().RunsOnWhenUnhealthy && o.alive() && o.health == container.Unhealthy
	if !isUnhealthy {
		r.unhealthy = unhealthyState{}
	}

	wasUnhealthy := !r.reported.UnhealthySince.IsZero()
	switch {
	case isUnhealthy && !wasUnhealthy && !o.fault.exists():
		r.reported.UnhealthySince = time.Now().UTC()
		r.reported.Down = api.TaskFailsHealthCheck
		r.reported.Err = api.TaskFailsHealthCheck
		if r.isStartingOnData(t) {
			r.reported.Err += ", but it may still be working on its data, so it is left running"
		}
	case !isUnhealthy && wasUnhealthy && o.alive():
		r.reported.UnhealthySince = time.Time{}
		r.reported.Err = ""
	default:
		return
	}
	r.a.reporter.put(r.id, r.reported)
}

// balanceUnhealthy gives an unhealthy container its service's traffic while no other replica serves, and takes it away otherwise.
func (r *runner) balanceUnhealthy(ctx context.Context, t *object.Task, o observed) {
	r.served = false // once it is healthy, it goes through serve again

	// Replicas that share a database turn unhealthy together. The store puts their reports in an order, so the last one to find its
	// own report there knows that no other serves.
	isReported := !t.Status.UnhealthySince.IsZero()
	otherServes, _ := r.a.siblings(t)

	var err error
	switch {
	case otherServes && isReported && !r.unhealthy.isWithdrawn:
		_, err = r.a.cfg.Balancer.Withdraw(ctx, r.container)
		r.unhealthy.isWithdrawn, r.unhealthy.isLastResort = err == nil, false
	case !otherServes && !r.unhealthy.isLastResort && r.listensOnRoute(t, o):
		_, err = r.a.cfg.Balancer.Serve(ctx, r.container, t)
		r.unhealthy.isWithdrawn, r.unhealthy.isLastResort = false, err == nil
	}
	if err != nil && ctx.Err() == nil {
		r.a.log.Warn("cannot change the traffic of an unhealthy replica; will retry", "task", r.id, "service", t.Name, "err", err)
	}
	r.rest(ctx, unhealthyPause)
}

// listensOnRoute reports whether a container listens on one of its routed ports, or has none. Until then, requests are better off
// waiting in the proxies.
func (r *runner) listensOnRoute(t *object.Task, o observed) bool {
	ports := t.Routed.Numbers()
	if len(ports) == 0 {
		return true
	}
	open, _ := r.a.listeners(o.pid) // none if it has just exited
	closed, _ := closedPorts(ports, open, r.a.cfg.Edge.EdgeAddress(r.container))
	return len(closed) < len(ports)
}
