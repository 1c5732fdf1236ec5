package agent

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/probe"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// An open port does not show that a replica works: many servers listen before they load their application. So a routed replica
// gets a request before it gets visitors.

const (
	probeTimeout  = 10 * time.Second
	probeInterval = 500 * time.Millisecond

	// Only an update can fail for lack of an answer. Any other replica is held back for at most holdBackTimeout, or for
	// maxDroppedProbes requests that it drops, because its other pages may work.
	holdBackTimeout  = 30 * time.Second
	maxDroppedProbes = 4
)

// routeWait is the state of the wait for one start of a container to serve its routes.
type routeWait struct {
	misboundSince time.Time // since when a routed port has been open only on an address that the proxies do not use
	firstProbe    time.Time
	droppedProbes int
	tracker       verdict.RouteTracker
}

// awaitAnswer waits until the container answers a request for each of its routes. Its result is like that of awaitRouted.
func (r *runner) awaitAnswer(ctx context.Context, t *object.Task, o observed) (answers bool) {
	if t.Routed.Network == "" || r.a.cfg.Probe == nil {
		return true
	}
	if r.routeWait.firstProbe.IsZero() {
		r.routeWait.firstProbe = time.Now()
	}

	for {
		v := r.probeRoutes(ctx, t, o)
		switch {
		case ctx.Err() != nil:
			return false
		case v.State == api.VerdictReady:
			return true
		case v.State == api.VerdictFailed:
			r.fault = fault{replica.NoAnswer, v.Reason}
			return false
		case time.Since(r.routeWait.firstProbe) >= quietStart:
			r.reportWait(v.Reason)
		}
		if !r.rest(ctx, probeInterval) {
			return false
		}
	}
}

// probeRoutes sends one round of requests, and decides whether the container may serve.
func (r *runner) probeRoutes(ctx context.Context, t *object.Task, o observed) verdict.Verdict {
	service, err := r.a.service(ctx, t.Service)
	if err != nil || service == nil {
		return verdict.Verdict{State: api.VerdictReady}
	}
	siblingServes, _ := r.a.siblings(t)
	baseline := baselineFor(t, service, siblingServes)

	hasHealthCheck := o.health != ""
	routes := probe.WithTaskPorts(probe.RoutesOf(service.Spec.Labels), t)
	routes = slices.DeleteFunc(routes, func(route api.Route) bool { return hasHealthCheck && !baseline.Has(route) })

	_ = r.connect(ctx, t) // the routes may be newer than the container; follow reports a failure
	response, err := r.a.cfg.Probe(ctx, probe.Request{Container: r.container, Routes: routes, Timeout: probeTimeout})
	mayHoldBack := time.Since(r.routeWait.firstProbe) < holdBackTimeout
	if err != nil && mayHoldBack { // the container has probably exited
		return verdict.Verdict{State: api.VerdictConverging}
	}
	probes := response.Probes(t.ID, routes)

	if len(baseline) > 0 && time.Since(r.routeWait.firstProbe) < slowStart && r.a.isBackendStarting(ctx, service) {
		r.routeWait.tracker = verdict.RouteTracker{} // errors are to be expected until the database is up
	}
	v, cause := r.routeWait.tracker.Evaluate(baseline, probes, r.a.monitor(ctx, t.Service), time.Now())
	if v.State == api.VerdictFailed && verdict.MayBeStarting(cause.Result) && r.isStartingOnData(t) {
		return verdict.Verdict{State: api.VerdictConverging, Reason: verdict.DescribeProbe(cause)}
	}
	if v.State != api.VerdictReady || hasHealthCheck || !mayHoldBack {
		return v
	}

	for _, p := range probes {
		if r.routeWait.holdsBack(p.Result, siblingServes) {
			return verdict.Verdict{State: api.VerdictConverging, Reason: verdict.DescribeProbe(p)}
		}
	}
	return v
}

// holdsBack records a result, and reports whether visitors are better off if the replica does not get their requests yet.
func (w *routeWait) holdsBack(result api.ProbeResult, siblingServes bool) bool {
	switch result.Failure {
	case api.ProbeTimeout:
		return true
	case api.ProbeClosed, api.ProbeRefused:
		w.droppedProbes++
		return w.droppedProbes < maxDroppedProbes
	}
	isWarmingUp := result.Status == http.StatusBadGateway || result.Status == http.StatusServiceUnavailable
	return isWarmingUp && siblingServes
}

// baselineFor returns the routes that a task must answer, or else fail.
func baselineFor(t *object.Task, service *object.Service, siblingServes bool) verdict.Baseline {
	if service.Update == nil || t.Version != service.Version {
		return nil
	}
	// A paused update keeps restarting the replica that has failed. That replica must not take visitors from the old replicas.
	state := service.Update.State
	if state == swarm.UpdateStateUpdating || (state == swarm.UpdateStatePaused && siblingServes) {
		return service.Baseline
	}
	return nil
}

// isBackendStarting reports whether another service of the stack is starting, and has no replica that serves.
func (a *Agent) isBackendStarting(ctx context.Context, service *object.Service) bool {
	stack := service.Spec.Labels[api.LabelStack]
	if stack == "" {
		return false
	}

	var starting []*object.Task
	a.mu.Lock()
	for _, t := range a.view.Tasks {
		isFirstAttempt := t.Wanted() && t.Node != "" && t.Delay == 0 && len(t.Failures) == 0
		if isFirstAttempt && t.Service != service.ID && object.Rank(t.State()) < object.Rank(swarm.TaskStateRunning) {
			starting = append(starting, t)
		}
	}
	a.mu.Unlock()

	return slices.ContainsFunc(starting, func(t *object.Task) bool {
		serves, _ := a.siblings(t)
		other, err := a.service(ctx, t.Service)
		return !serves && err == nil && other != nil && other.Spec.Labels[api.LabelStack] == stack
	})
}
