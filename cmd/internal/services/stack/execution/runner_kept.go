package execution

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// This file is the part of the rolloutRunner that applies a rollback's DataGuard, and tells the user what the rollback has kept.

// ordinaryStart is how long a rollback waits for replicas that are starting on their data. Most of them import nothing and are
// ready within seconds. They can then go back with their release, instead of staying by chance.
const ordinaryStart = 15 * time.Second

// delaysRollback reports whether a rollout that has failed must wait before its rollback begins. It begins no step meanwhile.
func (r *rolloutRunner) delaysRollback(state *planning.State, failure error, now time.Time) bool {
	cause, isOfService := errors.AsType[*planning.ServiceError](failure)
	content := r.plan.Content()
	rollsBack := r.plan.Rollback != nil || content != nil && !content.IsRollingBack()
	if !rollsBack || !isOfService || cause.Code == api.VerdictStillStarting {
		return false // after a timeout, the replicas have had their time
	}
	if r.delayedFailure == nil {
		r.delayedFailure = failure
		r.delayedSince = now
	}

	isStarting := func(p *planning.StepProgress) bool {
		return p.Begun && p.IsResponsible() && p.Failed == nil && state.IsStartingOnData(p.Spec.Name)
	}
	return now.Sub(r.delayedSince) < ordinaryStart && slices.ContainsFunc(r.rollout.Services, isStarting)
}

// keepMoreServices stores a shorter plan for the rollback if a step that has yet to begin would now harm data.
func (r *rolloutRunner) keepMoreServices(ctx context.Context, state *planning.State, h *records.History) (planChanged bool, err error) {
	if r.plan.DataGuard == nil {
		return false, nil
	}
	hasBegun := func(name string) bool {
		progress := r.rollout.ProgressOf(name)
		return progress != nil && progress.Begun
	}

	shorter := *r.plan
	shorter.DataGuard = new(*r.plan.DataGuard)
	shorter.Steps = shorter.DataGuard.Apply(state, r.plan.Steps, hasBegun)
	if len(shorter.Steps) == len(r.plan.Steps) {
		return false, nil
	}

	if err := planning.SetRolloutPlan(h, &shorter); err != nil {
		return true, err
	}
	r.phase = "" // the next pass loads the plan that the store has, whatever becomes of this write
	return true, r.save(ctx, h)
}

// excusesFailure reports whether a rollback has written all of its specs, and its failure may only be that of a replica which is
// still starting on its data, or of a service that needs such a replica.
func (r *rolloutRunner) excusesFailure(state *planning.State, failure error) bool {
	guard := r.plan.DataGuard
	isWritten := !slices.ContainsFunc(r.rollout.Services, func(p *planning.StepProgress) bool { return !p.Begun })
	if guard == nil || !isWritten || r.fatalErr != nil {
		return false
	}

	if cause, isOfService := errors.AsType[*planning.ServiceError](failure); isOfService && cause.Code == api.VerdictStillStarting {
		return true
	}
	return slices.ContainsFunc(guard.Kept, func(kept planning.KeptService) bool { return guard.IsStartingOnData(state, kept.Name) })
}

// reportKeptServices adds the last lines of a rollout that has failed to h: which services stay, why, and what the user can do.
func (r *rolloutRunner) reportKeptServices(state *planning.State, h *records.History) {
	guard := r.plan.DataGuard
	if guard == nil {
		guard = &planning.DataGuard{}
	}
	guard = &planning.DataGuard{Kept: guard.Kept, Crashing: slices.Concat(guard.Crashing, r.rollout.CrashingServices())}

	var notes []string
	for _, kept := range guard.Kept {
		current := state.Service(kept.Name)
		if current != nil && verdict.IsPaused(current.UpdateStatus) && planning.RollsBackOnFailure(current.Spec) {
			continue // it has crashed since, and its own update goes back once the rollout has ended
		}
		h.Rollout.Kept = append(h.Rollout.Kept, kept.Name)
		if !guard.IsStartingOnData(state, kept.Name) {
			notes = append(notes, kept.Name+" "+kept.Why)
		}
		if release := h.Release(h.Rollout.Release); current != nil && release != nil && !release.State.Ended() {
			release.KeptVolumes = xslices.AppendUnique(release.KeptVolumes, planning.WrittenVolumes(current.Spec))
		}
	}
	for _, service := range state.RunningRelease().Services {
		if guard.IsStartingOnData(state, service.Spec.Name) {
			notes = append(notes, planning.DescribeChoices(h, service))
		}
	}

	h.Rollout.Warnings = xslices.AppendUnique(h.Rollout.Warnings, notes)
	h.Rollout.DataWarnings = xslices.AppendUnique(h.Rollout.DataWarnings, notes)
}
