package stack

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// checkJoins returns a refusal for each changed service that joins another stack's container, and cannot run on that container's host.
// It would wait forever, because the container does not come to it.
func (s *Stacks) checkJoins(ctx context.Context, stack string, steps planning.Plan) (refusals []string, err error) {
	var joiners []*object.Service
	for _, st := range steps {
		if st.Action == api.ActionRemove || st.IsUnchanged() || planning.IsGlobal(st.Spec) {
			continue
		}
		if service := planning.ServiceFromSpec(st.Spec); len(service.Options.Joins) > 0 {
			joiners = append(joiners, service)
		}
	}
	if len(joiners) == 0 {
		return nil, nil
	}

	state, err := s.loadOrchestratorState(ctx)
	if err != nil {
		return nil, err
	}
	data := volumebinding.New(volumebinding.State{
		Services: steps.ForecastServices(state.Services, state.Now), Nodes: state.Nodes, Bindings: state.Bindings, Now: state.Now,
	})

	for _, joiner := range joiners {
		// Ask about a task that has already waited for long, to get the lasting answer.
		verdict := data.Where(joiner, volumebinding.Example(joiner, 1), time.Hour)
		suits := func(n object.Node) bool {
			return schedule.Allows(joiner, n) && (verdict.Allow == nil || verdict.Allow(n))
		}
		for _, join := range joiner.Options.Joins {
			if hosts := hostsOfStranger(state, join.Service, stack); len(hosts) > 0 && !slices.ContainsFunc(hosts, suits) {
				refusals = append(refusals, fmt.Sprintf("%s joins the container of %s on %s, but its constraints, its home or its data keep "+
					"it from there. Deploy the stack of %[2]s with --home HOST, or bring this one to %[3]s with minictl volume move and --home %[3]s",
					joiner.Spec.Name, join.Service, hosts[0].Name()))
			}
		}
	}
	return refusals, nil
}

// hostsOfStranger returns the hosts on which a service runs, or none if it belongs to the given stack.
func hostsOfStranger(state orchestrate.State, service, stack string) []object.Node {
	i := slices.IndexFunc(state.Services, func(s *object.Service) bool { return s.Spec.Name == service })
	if i < 0 || state.Services[i].Spec.Labels[api.LabelStack] == stack {
		return nil
	}
	return xslices.Filter(state.Nodes, func(n object.Node) bool {
		return slices.ContainsFunc(state.Tasks, func(t *object.Task) bool {
			return t.Service == state.Services[i].ID && t.Node == n.ID && t.Wanted() && !t.Ended()
		})
	})
}
