package planning

import (
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// ContentSteps returns a step for each service that lacks the current version, or is on its way to it. The steps do not wait for each
// other, since a password may have to change at both ends. isWaiting is set if a service is left for a later operation. The services that a
// rollback must leave alone are added to record.Kept.
func ContentSteps(state *State, record *object.Replacement) (steps Plan, isWaiting bool) {
	for _, service := range state.Services {
		status := service.UpdateStatus
		st := Step{Action: api.ActionUpdate, ID: service.ID, ReleaseService: api.ReleaseService{Spec: service.Spec}}

		switch {
		case !record.IsUsedBy(service.Spec), slices.Contains(record.Kept, service.Spec.Name):
		case record.IsCurrentIn(service.Spec) && record.IsStuck(): // waiting for it again would never end
		case record.IsCurrentIn(service.Spec):
			// The service's own rollback, a deploy or an interrupted operation has given it the version.
			if verdict.IsUpdating(status) || verdict.IsPaused(status) && !record.IsRollingBack() {
				steps = append(steps, st)
			}
		case record.IsRollingBack() && state.ReplicaCounts[service.ID].StartingOnData && !verdict.IsPaused(status):
			record.Kept = append(record.Kept, service.Spec.Name)
		case isInUnrelatedUpdate(state.Stored[service.ID], record):
			isWaiting = true // an update on top of that would take away the spec that the service may have to roll back to
		default:
			st.Edit.Writes = true
			steps = append(steps, st)
		}
	}

	for i := range steps {
		steps[i].Edit.Content = record
	}
	return steps, isWaiting
}

// isInUnrelatedUpdate reports whether a service is in an update that changes more than the version of this secret or config.
func isInUnrelatedUpdate(service *object.Service, record *object.Replacement) bool {
	if !verdict.IsUpdating(service.Update) {
		return false
	}
	return service.Previous == nil || !reflect.DeepEqual(record.AppliedTo(*service.Previous), record.AppliedTo(service.Spec))
}

// Content returns the replacement that the plan carries out, as it was when the plan was made. It is nil for any other plan.
func (p *RolloutPlan) Content() *object.Replacement {
	if len(p.Steps) == 0 {
		return nil
	}
	return p.Steps[0].Edit.Content
}

// recordContentStep updates the progress of a step that gives its service another version of a secret or config.
func (p *StepProgress) recordContentStep(v verdict.Verdict, service *swarm.Service) {
	p.Verdict = v
	// The update of a service whose replicas have ended completes by itself.
	isStuck := v.State == api.VerdictFailed && v.Code != api.VerdictStopped || v.Code == api.VerdictBlocked
	switch {
	case !p.Begun || p.Failed != nil:
	case service == nil || service.ID != p.ID || api.IsJob(service.Spec): // a job gets the version with its next run
		p.Done = true
	case mayBeCausedByContent(v) && v.State == api.VerdictFailed:
		p.Done = false
		p.Failed = &ServiceError{Service: p.Spec.Name, Code: v.Code, Reason: describeContentFailure(service, v), Replica: v.Failure}
	case mayBeCausedByContent(v) && !isStuck:
		p.Done = v.State == api.VerdictReady
	default:
		// A rollback would not bring back a replica that lacks a host, and might bring back a revoked password. But the operation must
		// end, or nobody could change the stack.
		p.Done = !verdict.IsUpdating(service.UpdateStatus) || isStuck
	}
}

// mayBeCausedByContent reports whether a verdict shows a fault for which a secret's or config's content may be to blame: the
// service's update was aborted, a replica does not become healthy, or a task has failed other than by exiting with 0.
func mayBeCausedByContent(v verdict.Verdict) bool {
	switch v.Code {
	case api.VerdictPaused, api.VerdictRolledBack, api.VerdictSuperseded, api.VerdictUnhealthy, api.VerdictStillStarting:
		return true
	}
	return v.Failure != nil && v.Failure.Run.Cause != replica.Completed
}

func describeContentFailure(service *swarm.Service, v verdict.Verdict) string {
	isAborted := v.Code == api.VerdictPaused || v.Code == api.VerdictRolledBack
	switch {
	case isAborted && service.UpdateStatus != nil:
		return service.UpdateStatus.Message // the client prints the task's own error
	case v.Code == api.VerdictSuperseded:
		return "another update has undone this one"
	}
	return v.Reason
}

// StuckUpdate says why a service whose step is done has not finished its update, or returns "".
func (r *Rollout) StuckUpdate(state *State) string {
	for _, p := range r.Services {
		if service := state.Service(p.Spec.Name); service != nil && service.ID == p.ID && verdict.IsUpdating(service.UpdateStatus) {
			return "service " + p.Spec.Name + ": " + p.Verdict.Reason
		}
	}
	return ""
}
