package stack

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/stack/checks"
	"github.com/minictl/minictl/cmd/internal/services/stack/ownership"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// A user has to confirm three kinds of changes with a stack's name: one with a hazard, a removal from a protected stack, and one that
// takes something of another stack's (owners.go).
//
// That applies only to users' requests. The leader writes services directly, so nothing holds up a rollout or its rollback.

// checkHazards completes a plan with what the deployment would undo, and with the confirmations that it lacks for that.
func (s *Stacks) checkHazards(ctx context.Context, d *planning.Deployment, response *api.StackPlan) error {
	hazards := hazardsOf(ownership.Namesake(d))
	if len(hazards) == 0 && !d.HasChanges() {
		return nil
	}

	p, _, err := s.records().LoadPolicy(ctx, d.State.Name, store.ReadLocal)
	if err != nil {
		return err
	}
	cluster, err := s.owners().load(ctx, d.State)
	if err != nil {
		return err
	}
	hazards = slices.Concat(hazards, checks.FindHazards(d), hazardsOf(cluster.Takings(ownership.ChangeOf(d))))
	dropped := checks.DroppedRoutes(planning.SpecsOf(d.State.RunningRelease()), planning.SpecsOf(d.Target.Release))
	if p.Protected {
		schedules, err := s.cluster().Schedules(ctx)
		if err != nil {
			return err
		}
		removals := slices.Concat(dropped, checks.PrunedServices(d), checks.LostCopies(schedules, d.ScheduleChanges, d.State.OwnSpecs()))
		hazards = append(hazards, removalsFrom(d.State.Name, removals)...)
	} else {
		response.Warnings = dropped
	}
	users, losses := d.State.Users().OfRemoved(d.Target.ToRemove)
	response.Hazards = append(checks.TextsOf(hazards), losses...)

	hazards = slices.Concat(checks.HazardsTo(d.State.Name, d.Req.Hazards), hazards)
	response.Unconfirmed = xslices.AppendUnique(unconfirmedStacks(ctx, hazards), api.RequesterOf(ctx).Lacking(users))
	if d.Req.DryRun {
		return nil
	}
	return errUnconfirmed(response.Unconfirmed, append(checks.TextsOf(hazards), losses...))
}

// unconfirmedStacks returns the names that the user of ctx has yet to give for some hazards.
func unconfirmedStacks(ctx context.Context, hazards []checks.Hazard) []string {
	var needed []string
	for _, h := range hazards {
		needed = append(needed, h.Stack)
	}
	return api.RequesterOf(ctx).Lacking(xslices.SortedUnique(needed))
}

// checkConfirmed refuses a change with hazards, unless the user of ctx has given their stacks' names.
func checkConfirmed(ctx context.Context, hazards []checks.Hazard) error {
	return errUnconfirmed(unconfirmedStacks(ctx, hazards), checks.TextsOf(hazards))
}

// checkRemoval refuses to remove something from a protected stack, unless the user has confirmed that. name may be empty.
func (s *Stacks) checkRemoval(ctx context.Context, name string, removals ...string) error {
	if name == "" {
		return nil
	}
	protected, err := s.records().ProtectedAmong(ctx, name)
	if err != nil {
		return err
	}
	if err := errUnconfirmed(api.RequesterOf(ctx).Lacking(protected), checks.TextsOf(removalsFrom(name, removals))); err != nil {
		return records.Refusal{Err: err}
	}
	return nil
}

// removalsFrom returns the hazards that some removals are to a protected stack.
func removalsFrom(stack string, removals []string) (hazards []checks.Hazard) {
	for _, removal := range removals {
		hazards = append(hazards, checks.Hazard{Text: api.Protected(stack, removal), Stack: stack})
	}
	return hazards
}

// errUnconfirmed returns the refusal of a change that lacks the names of some stacks. It is nil without names or reasons.
func errUnconfirmed(stacks, reasons []string) error {
	if len(stacks) == 0 || len(reasons) == 0 {
		return nil
	}
	return apierror.Conflict("%s", api.Unconfirmed(stacks, reasons))
}
