package execution

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// This file is the part of the rolloutRunner that only the operations for secret update and config update need.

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

// finishContent has h store the outcome of a phase in its replacement. If the new content has failed, it returns the steps of the rollback.
// stack.UpdateContents sees to whatever is left after the operation.
func (r *rolloutRunner) finishContent(
	ctx context.Context, state *planning.State, h *records.History, failure error,
) (planning.Plan, error) {
	record, err := r.loadReplacement(ctx)
	if record == nil {
		return nil, err
	}

	why := r.rollout.StuckUpdate(state)
	cause, isOfService := errors.AsType[*planning.ServiceError](failure)
	if isOfService {
		why = "service " + cause.Service + ": " + cause.Reason
	} else if failure != nil {
		why = apierror.Sentence(failure)
	}

	var rollback planning.Plan
	switch {
	case why == "":
	case record.IsRollingBack():
		record.UndoError = cmp.Or(record.UndoError, why)
		if failure != nil && !isOfService {
			record.State = swarm.UpdateStateRollbackPaused // another operation would have its step refused too
		}
	case failure != nil:
		record.State, record.Error = swarm.UpdateStateRollbackStarted, why
		steps, _ := planning.ContentSteps(state, record)
		rollback = xslices.Filter(steps, func(st planning.Step) bool {
			stack := st.Spec.Labels[api.LabelStack]
			return stack == "" || slices.Contains(h.Rollout.Stacks, stack) // the operation has no turn on another stack
		})
	default:
		record.Error = cmp.Or(record.Error, why)
	}
	if len(rollback) == 0 {
		record.Operation = ""
	}

	save, err := record.SaveTxn()
	h.PendingConds = append(h.PendingConds, save.If...)
	h.PendingOps = append(h.PendingOps, save.Then...)
	return rollback, err
}
