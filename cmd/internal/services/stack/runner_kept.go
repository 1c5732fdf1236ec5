package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// This file is the part of the rolloutRunner that applies a rollback's dataGuard, and tells the user what the rollback has kept.

// ordinaryStart is how long a rollback waits for replicas that are starting on their data. Most of them import nothing and are
// ready within seconds. They can then go back with their release, instead of staying by chance.
const ordinaryStart = 15 * time.Second

// delaysRollback reports whether a rollout that has failed must wait before its rollback begins. It begins no step meanwhile.
func (r *rolloutRunner) delaysRollback(state *clusterState, failure error, now time.Time) bool {
	cause, isOfService := errors.AsType[*serviceError](failure)
	if r.plan.Rollback == nil || !isOfService || cause.code == api.VerdictStillStarting {
		return false // after a timeout, the replicas have had their time
	}
	if r.delayedFailure == nil {
		r.delayedFailure = failure
		r.delayedSince = now
	}

	isStarting := func(p *stepProgress) bool {
		return p.begun && p.isResponsible() && p.failed == nil && state.isStartingOnData(p.Spec.Name)
	}
	return now.Sub(r.delayedSince) < ordinaryStart && slices.ContainsFunc(r.rollout.services, isStarting)
}

// keepMoreServices stores a shorter plan for the rollback if a step that has yet to begin would now harm data.
func (r *rolloutRunner) keepMoreServices(ctx context.Context, state *clusterState, h *history) (planChanged bool, err error) {
	if r.plan.DataGuard == nil {
		return false, nil
	}
	hasBegun := func(name string) bool {
		progress := r.rollout.progressOf(name)
		return progress != nil && progress.begun
	}

	shorter := *r.plan
	shorter.DataGuard = new(*r.plan.DataGuard)
	shorter.Steps = shorter.DataGuard.apply(state, r.plan.Steps, hasBegun)
	if len(shorter.Steps) == len(r.plan.Steps) {
		return false, nil
	}

	if err := h.setRolloutPlan(&shorter); err != nil {
		return true, err
	}
	txn, err := h.saveTxn()
	if err != nil {
		return true, err
	}
	r.phase = "" // the next pass loads the plan that the store has, whatever becomes of this write
	_, err = r.store().Txn(ctx, txn)
	return true, err
}

// excusesFailure reports whether a rollback has written all of its specs, and its failure may only be that of a replica which is
// still starting on its data, or of a service that needs such a replica.
func (r *rolloutRunner) excusesFailure(state *clusterState, failure error) bool {
	guard := r.plan.DataGuard
	isWritten := !slices.ContainsFunc(r.rollout.services, func(p *stepProgress) bool { return !p.begun })
	if guard == nil || !isWritten || r.fatalErr != nil {
		return false
	}

	if cause, isOfService := errors.AsType[*serviceError](failure); isOfService && cause.code == api.VerdictStillStarting {
		return true
	}
	return slices.ContainsFunc(guard.Kept, func(kept keptService) bool { return guard.isStartingOnData(state, kept.Name) })
}

// reportKeptServices adds the last lines of a rollout that has failed to h: which services stay, why, and what the user can do.
func (r *rolloutRunner) reportKeptServices(state *clusterState, h *history) {
	guard := r.plan.DataGuard
	if guard == nil {
		guard = &dataGuard{}
	}
	guard = &dataGuard{Kept: guard.Kept, Crashing: slices.Concat(guard.Crashing, r.rollout.crashingServices())}

	var notes []string
	for _, kept := range guard.Kept {
		current := state.service(kept.Name)
		if current != nil && verdict.IsPaused(current.UpdateStatus) && rollsBackOnFailure(current.Spec) {
			continue // it has crashed since, and its own update goes back once the rollout has ended
		}
		h.Rollout.Kept = append(h.Rollout.Kept, kept.Name)
		if !guard.isStartingOnData(state, kept.Name) {
			notes = append(notes, kept.Name+" "+kept.Why)
		}
		if release := h.release(h.Rollout.Release); current != nil && release != nil && !release.State.Ended() {
			release.KeptVolumes = appendUnique(release.KeptVolumes, writtenVolumes(current.Spec))
		}
	}
	for _, service := range state.runningRelease().Services {
		if guard.isStartingOnData(state, service.Spec.Name) {
			notes = append(notes, h.describeChoices(service))
		}
	}

	h.Rollout.Warnings = appendUnique(h.Rollout.Warnings, notes)
	h.Rollout.DataWarnings = appendUnique(h.Rollout.DataWarnings, notes)
}

func rollsBackOnFailure(spec swarm.ServiceSpec) bool {
	return spec.UpdateConfig != nil && spec.UpdateConfig.FailureAction == swarm.UpdateFailureActionRollback
}

// describeChoices says what a user can do about a service that is still starting on its data.
func (h *history) describeChoices(service api.ReleaseService) string {
	name := service.Spec.Name
	lines := []string{
		name + " is still starting, and is left running, because it may be importing or migrating its data.",
		"To follow it:", "  minictl service logs -f " + name,
		"To go on waiting, and then finish the release:", "  minictl deploy",
	}

	current := h.Current()
	earlier := h.lastDeployedSpec().Service(name)
	switch {
	case current == nil: // the client names stack rm
	case earlier == nil:
		lines = append(lines, "To interrupt and remove it:", "  minictl service rm "+name)
	case !sameVersion(earlier.Spec, service.Spec):
		lines = append(lines, h.describeWayBack(service, current.Number)...)
	}
	return strings.Join(lines, "\n")
}

// describeWayBack returns the lines that take a service back to a release, with its data if that was copied before.
func (h *history) describeWayBack(service api.ReleaseService, number int) []string {
	rollback := fmt.Sprintf("  minictl stack rollback --to %d %s", number, h.Name)
	copies := xslices.Filter(h.copiesSince(number), func(c api.VolumeCopy) bool {
		return slices.Contains(writtenVolumes(service.Spec), c.Volume)
	})
	if len(copies) == 0 {
		return []string{"To interrupt it and go back, although the earlier version may be unable to use the data as it is now:", rollback}
	}

	// The service must not run in between, or the new version would begin its work on the restored data.
	lines := []string{
		"To interrupt it and go back, with its data as of " + copies[0].Time.Format(time.RFC3339) + ":",
		"  minictl compose -p " + h.Name + " stop " + strings.TrimPrefix(service.Spec.Name, h.Name+"_"),
	}
	for _, c := range copies {
		lines = append(lines, "  "+c.RestoreCommand())
	}
	return append(lines, rollback)
}
