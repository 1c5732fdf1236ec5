package stack

import (
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

// This file protects a stack's users, which planning.State.Users defines. A change may harm a user only if it is confirmed with that
// user's name.

// StackUsers returns the other stacks, and the services outside of stacks, that depend on a stack.
func (s *Stacks) StackUsers(ctx context.Context, name string) (api.StackUsers, error) {
	if err := s.CatchUp(ctx, "find the users of "+name); err != nil {
		return nil, err
	}
	state, err := s.cluster().Load(ctx, name)
	if err != nil {
		return nil, err
	}
	return state.Users(), nil
}

// checkUsers refuses to remove some services of a stack, unless the names of their users confirm that.
func checkUsers(ctx context.Context, state *planning.State, removed []string) error {
	users, reasons := state.Users().OfRemoved(removed)
	return errUnconfirmed(api.RequesterOf(ctx).Lacking(users), reasons)
}

// checkUsersOf is checkUsers for a caller that has not read the cluster's state. stack may be empty.
func (s *Stacks) checkUsersOf(ctx context.Context, stack string, removed ...string) error {
	if stack == "" || len(removed) == 0 {
		return nil
	}
	state, err := s.cluster().Load(ctx, stack)
	if err != nil {
		return err
	}
	return checkUsers(ctx, state, removed)
}

// warningsOfUsers names the users that lose a service by an operation. A stop needs no confirmation, because a start undoes it.
func warningsOfUsers(ctx context.Context, state *planning.State, steps planning.Plan, req api.StackOperation) []string {
	if !req.Verb.EndsReplicas() {
		return nil
	}
	if req.Verb == api.VerbStop {
		_, warnings := state.Users().Losing(steps.ServiceNames(), "stops")
		return warnings
	}
	if !req.DryRun {
		return nil // checkDown has passed the removal
	}

	users, warnings := state.Users().OfRemoved(steps.ServiceNames())
	if lacking := api.RequesterOf(ctx).Lacking(users); len(lacking) > 0 {
		warnings = append(warnings, "a real run needs --confirm "+strings.Join(lacking, ","))
	}
	return warnings
}

// specsOfUsers returns the services by whose routes a release is judged, apart from the stack's own. A preview does not count: it
// may run any old branch, and must not roll production back.
func specsOfUsers(ctx context.Context, state *planning.State) (specs []swarm.ServiceSpec) {
	for _, user := range state.Users() {
		if len(user.Uses) == 0 || api.RequesterOf(ctx).HasConfirmed(user.Name) {
			continue
		}
		for _, service := range state.ServicesOfUser(user.Name) {
			if !api.IsTemporary(service.Spec.Labels) {
				specs = append(specs, service.Spec)
			}
		}
	}
	return specs
}

// withPreviewsConfirmed lets an expiry go on despite the users that are previews too. Two previews may use each other.
func withPreviewsConfirmed(ctx context.Context, state *planning.State) context.Context {
	var previews []string
	for _, user := range state.Users() {
		isLasting := func(service swarm.Service) bool { return !api.IsTemporary(service.Spec.Labels) }
		if !slices.ContainsFunc(state.ServicesOfUser(user.Name), isLasting) {
			previews = append(previews, user.Name)
		}
	}
	return api.WithRequester(ctx, api.Requester{Confirmed: previews})
}
