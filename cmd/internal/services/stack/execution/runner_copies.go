package execution

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// takeCopies takes the copies that the rollout waits for, and records them in its release.
func (r *rolloutRunner) takeCopies(ctx context.Context, state *planning.State) error {
	var schedules []object.Schedule
	for _, sched := range r.plan.CopyFirst.Schedules {
		schedules = append(schedules, state.NewSchedule(sched))
	}

	copies, err := r.Copier.CopyBeforeRelease(ctx, schedules)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return fmt.Errorf("%w; to go on without a copy, add --skip-copy", err)
	}
	r.startedAt = time.Now() // the timeout is for the services

	_, err = store.Update(ctx, r.store(), func() (store.Txn, error) {
		h, err := r.loadRecordInPhase(ctx, store.ReadFromLeader)
		if err != nil {
			return store.Txn{}, err
		}
		h.Rollout.Copying = nil
		if release := h.Release(h.Rollout.Release); release != nil && !release.State.Ended() {
			release.Copies = copies
		}
		return h.SaveTxn()
	})
	return err
}

// warnOfData adds the notes on data to a rollout that has failed, and that steps undo.
func (r *rolloutRunner) warnOfData(state *planning.State, h *records.History, steps planning.Plan, kept []planning.KeptService) {
	hasChangedData := slices.ContainsFunc(r.rollout.Services, func(progress *planning.StepProgress) bool {
		return progress.Inherited || (progress.Begun && slices.Contains(r.plan.CopyFirst.Services, progress.Spec.Name))
	})
	var copies []api.VolumeCopy
	if current := h.Current(); current != nil && hasChangedData {
		copies = planning.CopiesSince(h, current.Number)
	}

	// The earlier release does not get the data of a service that stays.
	handedBack := slices.Clone(copies)
	for _, service := range kept {
		if current := state.Service(service.Name); current != nil {
			volumes := planning.WrittenVolumes(current.Spec)
			handedBack = slices.DeleteFunc(handedBack, func(c api.VolumeCopy) bool { return slices.Contains(volumes, c.Volume) })
		}
	}

	notes := append(planning.NotesOnData(state, steps, handedBack), planning.NotesOnFirstAttempt(h, copies)...)
	for _, progress := range r.rollout.Services {
		if progress.Action != api.ActionKeep && progress.Verdict.Replicas.Completed > 0 && state.IsOneShot(progress.ReleaseService) {
			notes = append(notes, progress.Spec.Name+" has run, and what it did is not undone")
		}
	}
	h.Rollout.Warnings = xslices.AppendUnique(h.Rollout.Warnings, notes)
	h.Rollout.DataWarnings = notes
}

// applySchedules adds the writes to h that give the stack the schedules of the rollout's plan.
func (r *rolloutRunner) applySchedules(ctx context.Context, state *planning.State, h *records.History) error {
	existing, err := r.Cluster.Schedules(ctx)
	if err != nil {
		return err
	}

	for _, change := range existing.ChangesTo(h.Name, r.plan.Schedules) {
		op := store.Op{Key: object.KeySchedule + change.Volume, Delete: true}
		if change.Every != 0 {
			op, err = object.Put(op.Key, state.NewSchedule(change.CopySchedule))
			if err != nil {
				return err
			}
		}
		h.PendingOps = append(h.PendingOps, op)
	}
	return nil
}
