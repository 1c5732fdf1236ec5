package stack

import (
	"context"
	"errors"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// This file is the part of the rolloutRunner that only the operations of content.go need.

// loadReplacement reads the replacement that the runner's operation carries out. It returns nil if that no longer wants the operation,
// because there is newer content, or none.
func (r *rolloutRunner) loadReplacement(ctx context.Context) (*object.Replacement, error) {
	record := &object.Replacement{}
	unchanged, err := store.GetJSON(ctx, r.store(), r.plan.Content().Key(), store.ReadLocal, record)
	if err != nil || record.Operation != r.rolloutID {
		return nil, err
	}
	record.Rev = unchanged.Rev
	return record, nil
}

// checkReplacement returns a failure if the runner's operation carries out a replacement that no longer wants it.
func (r *rolloutRunner) checkReplacement(ctx context.Context) error {
	if r.plan.Content() == nil {
		return nil
	}
	if record, err := r.loadReplacement(ctx); err == nil && record == nil {
		return errors.New("another update of " + r.plan.Content().Name + " has taken over")
	}
	return nil
}

// finishContent has h store the outcome of an operation in its replacement. After a success, advanceReplacement sees what is left to do.
func (r *rolloutRunner) finishContent(ctx context.Context, state *planning.State, h *records.History, failure error) error {
	record, err := r.loadReplacement(ctx)
	if record == nil {
		return err
	}

	record.Operation = ""
	why := r.rollout.StuckUpdate(state)
	if cause, isOfService := errors.AsType[*planning.ServiceError](failure); isOfService {
		why = "service " + cause.Service + ": " + cause.Reason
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
	h.PendingConds = append(h.PendingConds, save.If...)
	h.PendingOps = append(h.PendingOps, save.Then...)
	return err
}
