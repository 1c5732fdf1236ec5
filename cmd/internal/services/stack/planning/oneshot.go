package planning

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// A one-shot service runs once to completion, as a database migration does. Two rules apply to such services. A deploy
// runs them again when a service that waits for them gets new containers. A rollback never runs them, because an old
// migration must not be repeated.

// IsOneShot reports whether a service runs once to completion.
func (s *State) IsOneShot(service api.ReleaseService) bool {
	if api.Scheduled(&service.Spec) {
		return false
	}
	if api.IsJob(service.Spec) {
		return true
	}

	// The spec of any other service does not say so. Infer it from a completed task.
	current := s.Service(service.Spec.Name)
	isServer := service.Spec.Labels[api.LabelRoutes] != ""
	if current == nil || isServer || api.Periodic(service.Spec.TaskTemplate) {
		return false
	}
	count := s.ReplicaCounts[current.ID]
	return count.Completed > 0 || (count.HasFinished && mayComplete(service.Spec))
}

// mayComplete reports whether a replica that exits with 0 has done its work for good.
func mayComplete(spec swarm.ServiceSpec) bool {
	rules := replica.RulesOf(spec.TaskTemplate, spec.Labels, api.IsJob(spec))
	return rules.IsJob || rules.MayComplete
}

// rerunOneShots changes the plan to restart each one-shot service that a service with new containers waits for, as
// compose does. A migration's files may have changed although its spec has not.
func (p Plan) rerunOneShots(state *State) {
	reruns := map[string]bool{}

	// A step comes after its dependencies, so going backward also covers a one-shot service that waits for another.
	for _, dependent := range slices.Backward(p) {
		getsNewContainers := dependent.ReplacesContainers || dependent.Action == create || reruns[dependent.Spec.Name]
		if !getsNewContainers {
			continue
		}

		for _, dependency := range dependent.DependsOn {
			oneShot := p.Step(dependency.Service)
			if oneShot == nil || dependency.Condition != api.ConditionCompleted {
				continue
			}
			if oneShot.Action != keep && !state.onlyStartsStoppedService(oneShot) {
				// The plan changes this service anyway.
				continue
			}
			reruns[dependency.Service] = true

			current := state.Service(dependency.Service)
			if !state.ReplicaCounts[current.ID].HasAllReplicas() {
				// A run is in progress. Let it finish.
				continue
			}
			oneShot.Action = restart
			const forceRestart = true
			oneShot.Spec = withRestartCounter(current.Spec, oneShot.Spec, forceRestart)
			oneShot.Reasons = []string{dependent.Spec.Name + " waits for it"}
		}
	}
}

// onlyStartsStoppedService reports whether a step starts a stopped service without changing its containers. Such a step
// is not enough to make a one-shot service run again.
func (s *State) onlyStartsStoppedService(st *Step) bool {
	return st.Action == update && !st.ReplacesContainers && s.Service(st.Spec.Name).Spec.Labels[api.LabelStopped] != ""
}

// withOneShotsStopped prepares an earlier release for `stack rollback`. It returns a copy of the release in which each
// one-shot service is either stopped or left out. notRun names the one-shot services that differ from the current ones.
func withOneShotsStopped(state *State, release *api.ReleaseSpec) (_ *api.ReleaseSpec, notRun []string) {
	result := *release
	result.Services = nil
	for _, service := range release.Services {
		if !state.IsOneShot(service) {
			result.Services = append(result.Services, service)
			continue
		}

		const hasFailed = false
		if state.shouldRestoreOneShot(service, hasFailed) {
			result.Services = append(result.Services, asStopped(service))
		}
		if !state.hasSpec(service.Spec) {
			notRun = append(notRun, service.Spec.Name)
		}
	}
	return &result, notRun
}

// shouldRestoreOneShot reports whether a rollback gives a one-shot service its earlier spec. The point of doing so is
// that nothing can start the later spec afterwards. hasFailed says whether the service failed in the undone rollout.
func (s *State) shouldRestoreOneShot(earlier api.ReleaseService, hasFailed bool) bool {
	current := s.Service(earlier.Spec.Name)
	if current == nil {
		return false
	}
	if hasFailed {
		return true
	}

	count := s.ReplicaCounts[current.ID]
	hasStopped := count.Stopped && !count.StopUnconfirmed
	mayBeRunning := !count.HasAllReplicas() && !hasStopped && len(count.Restarts) == 0
	if mayBeRunning {
		// Changing the spec would stop a migration halfway.
		return false
	}
	return !s.hasSpec(earlier.Spec)
}

// asStopped returns a copy of a service that starts no replicas and waits for no dependencies.
func asStopped(service api.ReleaseService) api.ReleaseService {
	spec := api.CloneSpec(service.Spec)
	spec.Labels[api.LabelStopped] = "true"
	return api.ReleaseService{Spec: spec}
}
