package stack

import (
	"cmp"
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

// finishContent has h, whose operation has ended, store the outcome in its replacement. If the new content has failed, the rollback begins
// in the same transaction. Otherwise advanceReplacement sees what is left to do.
func (r *rolloutRunner) finishContent(ctx context.Context, state *planning.State, h *records.History, failure error) error {
	record, err := r.loadReplacement(ctx)
	if record == nil {
		return err
	}

	record.Operation = ""
	why := r.rollout.StuckUpdate(state)
	cause, isOfService := errors.AsType[*planning.ServiceError](failure)
	if isOfService {
		why = "service " + cause.Service + ": " + cause.Reason
	} else if failure != nil {
		why = apierror.Sentence(failure)
	}

	var rollback store.Txn
	switch {
	case why == "":
	case record.IsRollingBack():
		record.UndoError = cmp.Or(record.UndoError, why)
		if failure != nil && !isOfService {
			record.State = swarm.UpdateStateRollbackPaused // another operation would have its step refused too
		}
	case failure != nil:
		record.State, record.Error = swarm.UpdateStateRollbackStarted, why
		if rollback, err = r.rollbackTxn(ctx, state, record); err != nil {
			return err
		}
	default:
		record.Error = cmp.Or(record.Error, why)
	}

	save, err := record.SaveTxn()
	pending := records.JoinTxns(store.Txn{If: h.PendingConds, Then: h.PendingOps}, records.JoinTxns(rollback, save))
	h.PendingConds, h.PendingOps = pending.If, pending.Then
	return err
}

// rollbackTxn returns the transaction that hands the runner's turns over to the first operation of a rollback. It is empty if that needs
// another stack, which is not free.
func (r *rolloutRunner) rollbackTxn(ctx context.Context, state *planning.State, record *object.Replacement) (store.Txn, error) {
	steps, _ := contentSteps(state, record)
	if len(steps) == 0 {
		return store.Txn{}, nil
	}
	op := newContentOperation(state, record, steps)
	op.follows = r.rolloutID
	txn, waitsFor, err := r.operationTxn(ctx, op)
	if waitsFor == "" {
		record.Operation = op.record.Rollout.ID
	}
	return txn, err
}
