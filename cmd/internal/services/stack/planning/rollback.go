package planning

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// RollbackPlan records how to undo a rollout. It is computed and stored before the rollout changes any service. If the
// rollout fails, the method Steps selects the entries that are needed, which depends on how far the rollout has come.
type RollbackPlan struct {
	// Site is the host and the folder that held the project's files before the rollout.
	Site api.StackSite `json:",omitzero"`
	// Restore holds the earlier specs of the services that are to run again.
	Restore []api.ReleaseService `json:",omitempty"`
	// Remove names the services that the stack did not have before.
	Remove []string `json:",omitempty"`
	// OneShots holds the earlier specs of the services that run once to completion, such as database migrations. They are
	// restored without being run.
	OneShots []api.ReleaseService `json:",omitempty"`
}

// newRollbackPlan records how to return the stack to the release baseline if the plan p fails.
func newRollbackPlan(state *State, p Plan, baseline *api.ReleaseSpec) RollbackPlan {
	var rollback RollbackPlan
	for _, service := range baseline.Services {
		st := p.Step(service.Spec.Name)
		current := state.Service(service.Spec.Name)

		isUnaffected := current != nil && (st == nil || !st.IsResponsible())
		if isUnaffected {
			continue
		}

		// The deploy starts the containers that a user has stopped. Its rollback stops their service, as after compose stop.
		stoppedByUser, replicas := state.countStoppedByUser(current)
		if stoppedByUser > 0 && stoppedByUser == replicas {
			service.Spec = asStopped(service).Spec
		}

		// A one-shot service that has never completed cannot be recognized as one. So if a service had already failed with
		// its baseline spec and might be a one-shot service, do not run it: it would only fail again.
		hadFailed := current != nil && !st.Inherited && state.ReplicaCounts[current.ID].Stopped && stoppedByUser == 0
		mayBeFailedOneShot := hadFailed && (st.Action == restart || mayComplete(service.Spec))
		if state.IsOneShot(service) || mayBeFailedOneShot {
			rollback.OneShots = append(rollback.OneShots, service)
		} else {
			rollback.Restore = append(rollback.Restore, service)
		}
	}

	for _, st := range p {
		if baseline.Service(st.Spec.Name) == nil {
			rollback.Remove = append(rollback.Remove, st.Spec.Name)
		}
	}
	return rollback
}

// countStoppedByUser returns how many of a service's replicas a user has stopped by their containers, and how many there are.
// service may be nil.
func (s *State) countStoppedByUser(service *swarm.Service) (stopped, replicas int) {
	if service == nil {
		return 0, 0
	}
	isCounted := map[string]bool{}
	for _, task := range s.tasksOf(service) {
		if task.Desired == swarm.TaskStateRemove || isCounted[task.Place()] {
			continue
		}
		isCounted[task.Place()] = true
		if orchestrate.StaysStopped(task) {
			stopped++
		}
	}
	return stopped, len(isCounted)
}

// Steps returns the steps that undo a failed rollout.
func (p RollbackPlan) Steps(state *State, failed *Rollout) Plan {
	target := &api.ReleaseSpec{}
	for _, service := range p.OneShots {
		progress := failed.ProgressOf(service.Spec.Name)
		hasFailed := progress != nil && progress.Failed != nil
		if state.shouldRestoreOneShot(service, hasFailed) {
			target.Services = append(target.Services, asStopped(service))
		}
	}

	var toRestart []string
	for _, service := range p.Restore {
		// Only the start of a replica brings the earlier files back. The earlier replicas may still run: after a failed
		// migration, or if their successors have started first.
		needsItsFiles := state.Service(service.Spec.Name) != nil && failed.hasEditedFilesOf(service)
		if needsItsFiles {
			toRestart = append(toRestart, service.Spec.Name)
		}
		if needsItsFiles || shouldRestore(state, failed, service.Spec.Name) {
			target.Services = append(target.Services, service)
		}
	}

	steps := NewPlan(state, target, p.Remove, toRestart...)
	for i, st := range steps {
		if !slices.Contains(toRestart, st.Spec.Name) {
			steps[i].restoreRestartCounter(state)
		}
	}
	steps.waitForMembersStoppedBy(failed)
	return steps
}

// restoreRestartCounter has the step that undoes a paused update return to the ForceUpdate from before that update. With any other,
// the earlier containers would count as outdated, and be replaced.
func (st *Step) restoreRestartCounter(state *State) {
	current := state.Service(st.Spec.Name)
	if current != nil && current.PreviousSpec != nil && verdict.IsPaused(current.UpdateStatus) {
		st.Spec.TaskTemplate.ForceUpdate = current.PreviousSpec.TaskTemplate.ForceUpdate
	}
}

// shouldRestore reports whether the named service gets its earlier spec back after a failed rollout. A service that the
// rollout has not touched is left alone, and a service that a user has removed meanwhile stays removed.
func shouldRestore(state *State, failed *Rollout, name string) bool {
	progress := failed.ProgressOf(name)
	exists := state.Service(name) != nil

	switch {
	case !exists && slices.Contains(failed.Orphans, name) && failed.FatalError() != nil:
		// The rollout was to remove this service last, and did not get that far. So a user has removed it.
		return false
	case progress == nil:
		// The failed release does not have the service, but the baseline does.
		return true
	case !exists:
		// Only these two actions explain why the service is missing. Otherwise a user has removed it.
		return progress.Action == replace || progress.Action == create
	default:
		// Even before its step begins, a service may have lost ports or routes to another service, or may have a spec from
		// an earlier release that did not succeed.
		return progress.Begun || progress.FreedPorts != nil || progress.HandsOverRoutes || progress.Inherited
	}
}

// appliedTo returns a release with the specs that p would restore. They include what users had changed since that release, such as
// the number of replicas. p may be nil.
func (p *RollbackPlan) appliedTo(release api.ReleaseSpec) api.ReleaseSpec {
	if p == nil {
		return release
	}

	release.Services = slices.Clone(release.Services)
	for _, earlier := range p.Restore {
		if service := release.Service(earlier.Spec.Name); service != nil {
			service.Spec = earlier.Spec
		}
	}
	return release
}
