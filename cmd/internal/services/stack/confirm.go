package stack

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// A user has to confirm two kinds of changes with a stack's name: one with a hazard, and a removal from a protected stack.
//
// That applies only to users' requests. The leader writes services directly, so nothing holds up a rollout or its rollback.

// checkHazards completes a plan with what the deployment would undo, and with the confirmations that it lacks for that.
func (s *Stacks) checkHazards(ctx context.Context, d *deployment, response *api.StackPlan) error {
	hazards := otherProject(d)
	if len(hazards) == 0 && !d.hasChanges() {
		return nil
	}

	p, _, err := s.loadPolicy(ctx, d.state.name, store.ReadLocal)
	if err != nil {
		return err
	}
	hazards = append(hazards, findHazards(d)...)
	dropped := droppedRoutes(specsOf(d.state.runningRelease()), specsOf(d.target.release))
	if p.Protected {
		schedules, err := s.loadSchedules(ctx)
		if err != nil {
			return err
		}
		removals := slices.Concat(dropped, prunedServices(d), lostCopies(schedules, d.scheduleChanges, d.state.ownSpecs()))
		hazards = append(hazards, removalsFrom(d.state.name, removals)...)
	} else {
		response.Warnings = dropped
	}
	response.Hazards = textsOf(hazards)

	hazards = slices.Concat(hazardsTo(d.state.name, d.req.Hazards), hazards)
	response.Unconfirmed, err = s.unconfirmedStacks(ctx, d.state.name, hazards)
	if err != nil || d.req.DryRun {
		return err
	}
	return errUnconfirmed(response.Unconfirmed, textsOf(hazards))
}

// withOtherProject puts the likely cause before a plan's refusals, whose own advice would help another project to take the stack over.
func withOtherProject(ctx context.Context, d *deployment, refusals []string) []string {
	if len(refusals) == 0 || api.RequesterOf(ctx).HasConfirmed(d.state.name) {
		return refusals
	}
	return append(textsOf(otherProject(d)), refusals...)
}

// unconfirmedStacks returns the names that the user of ctx has yet to give for the hazards of a change to a stack. A hazard needs the
// names of the protected stacks that it concerns. If there is none, it needs the name of the stack that changes.
func (s *Stacks) unconfirmedStacks(ctx context.Context, changing string, hazards []hazard) ([]string, error) {
	var needed []string
	for _, h := range hazards {
		protected, err := s.protectedAmong(ctx, h.stacks...)
		if err != nil {
			return nil, err
		}
		if len(protected) == 0 {
			needed = append(needed, changing)
		}
		needed = append(needed, protected...)
	}
	return api.RequesterOf(ctx).Lacking(sortedUnique(needed)), nil
}

func (s *Stacks) protectedAmong(ctx context.Context, names ...string) (protected []string, err error) {
	for _, name := range names {
		p, _, err := s.loadPolicy(ctx, name, store.ReadLocal)
		if err != nil {
			return nil, err
		}
		if p.Protected {
			protected = append(protected, name)
		}
	}
	return protected, nil
}

// checkRemoval refuses to remove something from a protected stack, unless the user has confirmed that. name may be empty.
func (s *Stacks) checkRemoval(ctx context.Context, name string, removals ...string) error {
	if name == "" {
		return nil
	}
	protected, err := s.protectedAmong(ctx, name)
	if err != nil {
		return err
	}
	if err := errUnconfirmed(api.RequesterOf(ctx).Lacking(protected), textsOf(removalsFrom(name, removals))); err != nil {
		return refusal{err}
	}
	return nil
}

// removalsFrom returns the hazards that some removals are to a protected stack.
func removalsFrom(stack string, removals []string) (hazards []hazard) {
	for _, removal := range removals {
		hazards = append(hazards, hazard{text: api.Protected(stack, removal), stacks: []string{stack}})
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
