package stack

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// `secret update` and `config update` only store the new content and an object.Replacement, which says what version the name stands
// for. The leader begins an operation that gives this version to the services, as soon as all of their stacks have their turn. If that
// operation fails, the name stands for the former version again, and the operation rolls back. A replacement ends only once no service is
// left to get the version, so a further operation follows for a service that had to wait, or has begun to use the name meanwhile.

// contentRecheck is how often UpdateContents looks at the tasks, which hold old versions. It does not watch them.
const contentRecheck = 2 * time.Second

// UpdateContents begins the operations for `secret update` and `config update`, and deletes the versions that nothing needs any more,
// until ctx ends. It is the Run function of a leadership.Loop.
func (s *Stacks) UpdateContents(ctx context.Context) error {
	return leadership.Follow(ctx, s.store(), []string{object.KeyReplacement}, func() time.Duration {
		replacements, err := object.Replacements(ctx, s.store(), store.ReadLocal)
		// A replacement that fails brings the services' earlier previous specs back, which may need old versions of any name.
		mayYetFail := slices.ContainsFunc(replacements, func(record *object.Replacement) bool { return !record.Ended() })
		for _, record := range replacements {
			switch {
			case !record.Ended():
				err = errors.Join(err, s.advanceReplacement(ctx, record))
			case !mayYetFail:
				err = errors.Join(err, s.Services.Contents().DeleteUnusedVersions(ctx, record))
			}
		}
		if err != nil && ctx.Err() == nil {
			s.Log.Debug("cannot go on with the update of a secret or config; will retry", "err", err)
		}
		return contentRecheck
	})
}

// advanceReplacement begins the next operation of a replacement, or ends the replacement. It does nothing while it has to wait.
func (s *Stacks) advanceReplacement(ctx context.Context, record *object.Replacement) error {
	active, err := object.ActiveOperations(ctx, s.store())
	if err != nil || slices.ContainsFunc(active, func(op *object.Stack) bool { return op.Rollout.ID == record.Operation }) {
		return err
	}
	state, err := s.cluster().Load(ctx, "")
	if err != nil {
		return err
	}

	var txn store.Txn
	steps, isWaiting := planning.ContentSteps(state, record)
	switch {
	case len(steps) > 0:
		op := newContentOperation(state, record, steps)
		var waitsFor string
		if txn, waitsFor, err = s.operationTxn(ctx, op); err != nil || waitsFor != "" {
			return err
		}
		record.Operation = op.record.Rollout.ID
	case isWaiting:
		return nil
	default:
		record.State = finalState(record)
		if txn, err = s.journalTxn(ctx, state, record); err != nil {
			return err
		}
	}

	save, err := record.SaveTxn()
	if err == nil {
		_, err = s.store().Txn(ctx, records.JoinTxns(txn, save))
	}
	return err
}

// journalTxn returns the transaction that records a replacement, which has ended, in the stacks that it has left with the new content.
func (s *Stacks) journalTxn(ctx context.Context, state *planning.State, record *object.Replacement) (txn store.Txn, err error) {
	if record.Change == nil {
		return txn, nil
	}
	replaced := planning.ObjectRef{Kind: planning.ObjectKind(record.Noun), Name: record.Name}
	var stacks []string
	for _, service := range state.Services {
		hasNewContent := record.Current() == record.ID || slices.Contains(record.Kept, service.Spec.Name)
		stack := service.Spec.Labels[api.LabelStack]
		if hasNewContent && stack != "" && slices.Contains(planning.ReferencesOf(service.Spec), replaced) {
			stacks = append(stacks, stack)
		}
	}
	for _, stack := range xslices.SortedUnique(stacks) {
		if txn, err = s.records().WithJournal(ctx, txn, stack, *record.Change); err != nil {
			return txn, err
		}
	}
	return txn, nil
}

// finalState returns the state in which a replacement ends.
func finalState(record *object.Replacement) swarm.UpdateState {
	switch {
	case record.IsRollingBack() && record.IsStuck():
		return swarm.UpdateStateRollbackPaused
	case record.IsRollingBack():
		return swarm.UpdateStateRollbackCompleted
	case record.IsStuck():
		return swarm.UpdateStatePaused
	}
	return swarm.UpdateStateCompleted
}

func newContentOperation(state *planning.State, record *object.Replacement, steps planning.Plan) operation {
	var stacks []string
	for _, st := range steps {
		if name := st.Spec.Labels[api.LabelStack]; name != "" {
			stacks = append(stacks, name)
		}
	}
	op := newOperation(api.VerbUpdateContent, xslices.SortedUnique(stacks), &planning.RolloutPlan{Steps: steps, EarlierExits: state.CountExits()})
	op.record.Name = "" // the runner needs the tasks of services outside of any stack too
	return op
}
