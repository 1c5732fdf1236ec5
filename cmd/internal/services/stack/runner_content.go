package stack

import (
	"context"
	"errors"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// This file is the part of the rolloutRunner that only the operations of content.go need.

// content returns the replacement that the plan carries out, as it was when the plan was made. It is nil for any other plan.
func (p *rolloutPlan) content() *object.Replacement {
	if len(p.Steps) == 0 {
		return nil
	}
	return p.Steps[0].Edit.Content
}

// recordContentStep updates the progress of a step that gives its service another version of a secret or config.
func (p *stepProgress) recordContentStep(v verdict.Verdict, service *swarm.Service) {
	p.verdict = v
	// The update of a service whose replicas have ended completes by itself.
	isStuck := v.State == api.VerdictFailed && v.Code != api.VerdictStopped || v.Code == api.VerdictBlocked
	switch {
	case !p.begun || p.failed != nil:
	case service == nil || service.ID != p.ID || api.IsJob(service.Spec): // a job gets the version with its next run
		p.done = true
	case mayBeCausedByContent(v) && v.State == api.VerdictFailed:
		p.done = false
		p.failed = &serviceError{service: p.Spec.Name, code: v.Code, reason: describeContentFailure(service, v), replica: v.Failure}
	case mayBeCausedByContent(v) && !isStuck:
		p.done = v.State == api.VerdictReady
	default:
		// A rollback would not bring back a replica that lacks a host, and might bring back a revoked password. But the operation must
		// end, or nobody could change the stack.
		p.done = !verdict.IsUpdating(service.UpdateStatus) || isStuck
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

// loadReplacement reads the replacement that the runner's operation carries out. It returns nil if that no longer wants the operation,
// because there is newer content, or none.
func (r *rolloutRunner) loadReplacement(ctx context.Context) (*object.Replacement, error) {
	record := &object.Replacement{}
	unchanged, err := store.GetJSON(ctx, r.store(), r.plan.content().Key(), store.ReadLocal, record)
	if err != nil || record.Operation != r.rolloutID {
		return nil, err
	}
	record.Rev = unchanged.Rev
	return record, nil
}

// checkReplacement returns a failure if the runner's operation carries out a replacement that no longer wants it.
func (r *rolloutRunner) checkReplacement(ctx context.Context) error {
	if r.plan.content() == nil {
		return nil
	}
	if record, err := r.loadReplacement(ctx); err == nil && record == nil {
		return errors.New("another update of " + r.plan.content().Name + " has taken over")
	}
	return nil
}

// finishContent has h store the outcome of an operation in its replacement. After a success, advanceReplacement sees what is left to do.
func (r *rolloutRunner) finishContent(ctx context.Context, state *clusterState, h *history, failure error) error {
	record, err := r.loadReplacement(ctx)
	if record == nil {
		return err
	}

	record.Operation = ""
	why := r.rollout.stuckUpdate(state)
	if cause, isOfService := errors.AsType[*serviceError](failure); isOfService {
		why = "service " + cause.service + ": " + cause.reason
	} else if failure != nil {
		why = apierror.Sentence(failure)
	}
	switch {
	case why == "":
	case record.IsRollingBack():
		record.State, record.UndoError = swarm.UpdateStateRollbackPaused, why
	case failure != nil:
		record.State, record.Error = swarm.UpdateStateRollbackStarted, why
	default:
		record.State, record.Error = swarm.UpdateStatePaused, why
	}

	save, err := record.SaveTxn()
	h.pendingConds = append(h.pendingConds, save.If...)
	h.pendingOps = append(h.pendingOps, save.Then...)
	return err
}

// stuckUpdate says why a service whose step is done has not finished its update, or returns "".
func (r *rollout) stuckUpdate(state *clusterState) string {
	for _, p := range r.services {
		if service := state.service(p.Spec.Name); service != nil && service.ID == p.ID && verdict.IsUpdating(service.UpdateStatus) {
			return "service " + p.Spec.Name + ": " + p.verdict.Reason
		}
	}
	return ""
}
