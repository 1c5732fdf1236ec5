package planning

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// This file says when the step of an operation is done. An operation has no rollback, so unlike a deploy it does not wait for an
// update's monitor period, and it forgets a service once that is done.

// recordOperationStep updates the progress of an operation's step. v is zero unless the step has begun, and starts its service.
func (r *Rollout) recordOperationStep(p *StepProgress, v verdict.Verdict, state *State) {
	p.Verdict = v
	if !p.Begun {
		return
	}
	p.observeMove(state)

	isLeftToClient := p.Edit.IgnoresExits && v.Code != api.VerdictRemoved && api.MeetsCondition(v.Replicas, api.ConditionStarted)
	// The update's monitor period is left to the cluster.
	isReady := (v.State == api.VerdictReady || v.Code == api.VerdictMonitoring) && !v.HasSurplus && !p.IsRestarting && !p.IsMoving
	isWaitedFor := func(task *object.Task) bool { return task.Host() == "" || state.IsUp(task.Host()) } // a host that is down reports no end
	hasStopped := !slices.ContainsFunc(p.tasksYetToStop(state), isWaitedFor)
	if p.Action == skip || hasStopped && (p.endsReplicas() || isLeftToClient || isReady) {
		p.Done = true
	}

	service := state.Service(p.Spec.Name)
	isStartedAgain := p.Action == stop && service != nil && service.ID == p.ID && p.WritesTo(service.Spec)
	if isStartedAgain && !p.Done {
		p.Failed = &ServiceError{Service: p.Spec.Name, Reason: "it has been started again meanwhile; to stop it, repeat the command"}
	}

	// As in compose, a service that exits after it has started does not keep the others from starting.
	isAwaited := !p.Done && !isLeftToClient || r.holdsUpAnother(p)
	// A blocked service has not failed. But unlike a deploy, a command has no progress that would explain a long wait.
	hasFailed := v.State == api.VerdictFailed || v.Code == api.VerdictBlocked
	if isAwaited && hasFailed && p.Failed == nil {
		p.Failed = &ServiceError{Service: p.Spec.Name, Code: v.Code, Reason: v.Reason, Replica: v.Failure}
	}
}

// tasksYetToStop returns the tasks that must end before an operation's step is done.
func (p *StepProgress) tasksYetToStop(state *State) (tasks []*object.Task) {
	for _, task := range state.Tasks {
		isToldToStop := !task.Wanted() && hasProcess(task)
		if task.Service == p.ID && !task.Ended() && (p.endsReplicas() || isToldToStop) {
			tasks = append(tasks, task)
		}
	}
	return tasks
}

// hasProcess reports whether a task's container runs, whether or not it is ready.
func hasProcess(task *object.Task) bool {
	return task.Status.Container != "" && (task.State() == swarm.TaskStateStarting || task.State() == swarm.TaskStateRunning)
}

// holdsUpAnother reports whether a step that has yet to begin waits for p.
func (r *Rollout) holdsUpAnother(p *StepProgress) bool {
	isUnmet := func(dependency api.Dependency) bool { return dependency.Service == p.Spec.Name && !p.meets(dependency) }
	return slices.ContainsFunc(r.Services, func(other *StepProgress) bool {
		return !other.Begun && slices.ContainsFunc(other.DependsOn, isUnmet)
	})
}

// operationTarget returns what the verdict on an operation's step is about. service is nil if it has been removed.
func (p *StepProgress) operationTarget(service *swarm.Service) verdict.Target {
	if content := p.Edit.Content; content != nil {
		return verdict.Target{WatchedService: api.WatchedService{Service: p.Spec.Name}, SpecLost: service != nil && !content.IsCurrentIn(service.Spec)}
	}
	isUnchanged := !p.Edit.Writes && p.Edit.Restarts == nil && p.Edit.MoveTo == ""
	return verdict.Target{
		WatchedService: api.WatchedService{Service: p.Spec.Name, EarlierUpdate: p.Edit.EarlierUpdate, Unchanged: isUnchanged},
		SpecLost:       service != nil && p.Edit.Renews && verdict.IsRolledBack(service.UpdateStatus),
	}
}

// OperationFailure words the failure of an operation's step.
func (p *StepProgress) OperationFailure() string {
	name, failure := p.shortName(), p.Failed
	switch {
	case failure.Code == api.VerdictUnschedulable || failure.Code == api.VerdictBlocked:
		return fmt.Sprintf("a replica of %s waits, and starts as soon as it can: %s", name, failure.Reason)
	case failure.Code == api.VerdictRemoved:
		return fmt.Sprintf("service %s has been removed meanwhile", name)
	case failure.Code == api.VerdictRolledBack, failure.Code == api.VerdictPaused && RollsBackOnFailure(p.Spec):
		return fmt.Sprintf("%s has failed, and its update is rolled back: %s", name, failure.Reason)
	case failure.Code == api.VerdictStopped && failure.Replica == nil:
		return fmt.Sprintf("%s has a replica that will not start again: see minictl service ps %s", name, p.Spec.Name)
	}
	return fmt.Sprintf("%s has failed: %s", name, failure.Reason)
}

// WarningsOfDownHosts names the hosts on which an operation's step, which is done, has had no effect yet.
func (p *StepProgress) WarningsOfDownHosts(state *State) (warnings []string) {
	for _, task := range p.tasksYetToStop(state) {
		if task.Host() != "" && !state.IsUp(task.Host()) {
			warnings = append(warnings, state.hostname(task.Host())+" is down: "+p.shortName()+" may still run there, and stops when that host is back")
		}
	}
	for _, task := range state.Tasks {
		// The leader does not replace a replica that still serves without its host's daemon.
		stays := p.Action == start && task.Service == p.ID && task.Wanted() && hasProcess(task)
		if stays && !state.IsUp(task.Host()) {
			warnings = append(warnings, state.hostname(task.Host())+" is down: the replicas of "+p.shortName()+" there do not change until its daemon is back")
		}
	}
	return warnings
}
