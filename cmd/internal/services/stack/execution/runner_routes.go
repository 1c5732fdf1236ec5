package execution

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// This file is the last check of a rollout: the routes that answered before it must still answer. Hosts check that for each new
// replica, but a release can also break a service that it does not touch, as by changing that service's database.

// routeProbeTimeout is longer than the baseline's timeout, so that a page which is merely slow fails no release.
const routeProbeTimeout = 10 * time.Second

// verifyRoutes probes the stack's routes once no step is pending. While a route of the baseline fails, its service is pending
// again. The error is set when the route has failed for too long.
func (r *rolloutRunner) verifyRoutes(ctx context.Context, state *planning.State) error {
	if len(r.plan.Baseline) == 0 || len(r.rollout.Pending()) > 0 {
		return nil
	}

	// From here on the rollout can fail after it has removed the orphans, so a rollback must restore any that is missing.
	r.rollout.Orphans = nil

	for _, progress := range r.rollout.Services {
		hasCrashed := progress.Failed != nil && progress.Failed.Replica != nil
		if hasCrashed && !progress.Done && slices.ContainsFunc(routing.Of(progress.Spec), r.plan.Baseline.Has) {
			return progress.Failed // the service may have no replica left to probe
		}
	}

	// A renamed service's predecessor must not answer for it.
	specs := slices.DeleteFunc(state.OwnSpecs(), func(spec swarm.ServiceSpec) bool {
		st := r.plan.Steps.Step(spec.Name)
		return st != nil && st.Action == api.ActionRemove
	})
	probes := r.Services.Prober().ProbeRoutes(ctx, specs, routeProbeTimeout)
	probes = slices.DeleteFunc(probes, func(probe api.ReplicaProbe) bool {
		_, service := state.TaskWithService(probe.Task)
		return service == nil // the task is newer than state
	})
	v, probe := r.routeTracker.Evaluate(r.plan.Baseline, probes, r.routeMonitor(specs), time.Now())
	if v.State == api.VerdictReady {
		r.warnings = append(r.warnings, r.plan.Baseline.Warnings(probes)...)
		return nil
	}

	task, service := state.TaskWithService(probe.Task)
	progress := r.rollout.ProgressOf(service.Spec.Name)
	if progress == nil { // the deploy names only other services
		running := state.RunningRelease().Service(service.Spec.Name)
		progress = &planning.StepProgress{Step: planning.Step{Action: api.ActionKeep, ReleaseService: *running}, Begun: true}
		r.rollout.Services = append(r.rollout.Services, progress)
	}
	v.Failure = verdict.FailureAt(task)
	v.Replicas = progress.Verdict.Replicas
	progress.RecordVerdict(v)
	if v.State == api.VerdictFailed {
		return progress.Failed
	}
	return nil
}

// routeMonitor returns the least time that a failing route gets to recover, if it may depend on some services.
func (r *rolloutRunner) routeMonitor(specs []swarm.ServiceSpec) (longest time.Duration) {
	if r.plan.UpgradesDatabase {
		longest = verdict.WarmUpTimeout
	}
	for _, spec := range specs {
		if spec.UpdateConfig != nil {
			longest = max(longest, spec.UpdateConfig.Monitor)
		}
	}
	return longest
}
