package stack

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/stack/checks"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// A user has to confirm two kinds of changes with a stack's name: one with a hazard, and a removal from a protected stack.
//
// That applies only to users' requests. The leader writes services directly, so nothing holds up a rollout or its rollback.

// checkHazards completes a plan with what the deployment would undo, and with the confirmations that it lacks for that.
func (s *Stacks) checkHazards(ctx context.Context, d *planning.Deployment, response *api.StackPlan) error {
	hazards := checks.OtherProject(d)
	if len(hazards) == 0 && !d.HasChanges() {
		return nil
	}

	p, _, err := s.records().LoadPolicy(ctx, d.State.Name, store.ReadLocal)
	if err != nil {
		return err
	}
	hazards = append(hazards, checks.FindHazards(d)...)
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
	response.Unconfirmed, err = s.unconfirmedStacks(ctx, d.State.Name, hazards)
	response.Unconfirmed = xslices.AppendUnique(response.Unconfirmed, api.RequesterOf(ctx).Lacking(users))
	if err != nil || d.Req.DryRun {
		return err
	}
	return errUnconfirmed(response.Unconfirmed, append(checks.TextsOf(hazards), losses...))
}

// withOtherProject puts the likely cause before a plan's refusals, whose own advice would help another project to take the stack over.
func withOtherProject(ctx context.Context, d *planning.Deployment, refusals []string) []string {
	if len(refusals) == 0 || api.RequesterOf(ctx).HasConfirmed(d.State.Name) {
		return refusals
	}
	return append(checks.TextsOf(checks.OtherProject(d)), refusals...)
}

// unconfirmedStacks returns the names that the user of ctx has yet to give for the hazards of a change to a stack. A hazard needs the
// names of the protected stacks that it concerns. If there is none, it needs the name of the stack that changes.
func (s *Stacks) unconfirmedStacks(ctx context.Context, changing string, hazards []checks.Hazard) ([]string, error) {
	var needed []string
	for _, h := range hazards {
		protected, err := s.records().ProtectedAmong(ctx, h.Stacks...)
		if err != nil {
			return nil, err
		}
		if len(protected) == 0 {
			needed = append(needed, changing)
		}
		needed = append(needed, protected...)
	}
	return api.RequesterOf(ctx).Lacking(xslices.SortedUnique(needed)), nil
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
		hazards = append(hazards, checks.Hazard{Text: api.Protected(stack, removal), Stacks: []string{stack}})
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
