package stack

import (
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/checks"
	"github.com/minictl/minictl/cmd/internal/services/stack/clusterstate"
	"github.com/minictl/minictl/cmd/internal/services/stack/ownership"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// owners asks package ownership what a user's change would take from other stacks.
type owners struct {
	cluster     clusterstate.Reader
	records     *records.Store
	giveNetwork func(ctx context.Context, networkID, stack string) error
}

func (s *Stacks) owners() owners {
	return owners{cluster: s.cluster(), records: s.records(), giveNetwork: s.GiveNetwork}
}

// load adds to a state what the cluster has recorded of all stacks and their volumes.
func (o owners) load(ctx context.Context, state *planning.State) (ownership.Cluster, error) {
	bindState, err := o.cluster.Services.Bindings().BindState(ctx, store.ReadLocal)
	if err != nil {
		return ownership.Cluster{}, err
	}
	cluster := ownership.Cluster{State: state, Stacks: map[string]ownership.Stack{}, Hosts: bindState.Nodes, Bindings: bindState.Bindings}

	// One stack's damaged record must not hold up the changes of all others. Its services still say what it has.
	stored, _ := object.Stacks(ctx, o.cluster.Services.Store, store.ReadLocal)
	policies, _ := object.Policies(ctx, o.cluster.Services.Store)
	for _, record := range stored {
		h := &records.History{Stack: *record}
		stack := ownership.Stack{StackSite: h.StackSite}
		if o.records.LoadCurrentSpec(ctx, h) == nil && h.LastDeployedSpec() != nil {
			stack.BuiltImages = h.LastDeployedSpec().BuiltImages()
		}
		stack.Routes = h.LastRoutes()
		cluster.Stacks[h.Name] = stack
	}
	for name, policy := range policies {
		stack := cluster.Stacks[name]
		stack.Policy = policy.StackPolicy
		cluster.Stacks[name] = stack
	}

	variables, _, err := o.cluster.Services.Store.Range(ctx, object.KeyVariables, store.ReadLocal)
	for _, pair := range variables {
		name := pair.Key[len(object.KeyVariables):]
		stack := cluster.Stacks[name]
		stack.HasVariables = true
		cluster.Stacks[name] = stack
	}
	return cluster, err
}

// takeOverNetworks gives a stack the networks that it declares and whose owners have no services any more, if the user has named those
// owners. So the users of a renamed project stay its users. The release is accepted already, so a failure is only a warning.
func (o owners) takeOverNetworks(ctx context.Context, name string, declared []string) (warnings []string) {
	requester := api.RequesterOf(ctx)
	if len(declared) == 0 || len(requester.Confirmed) == 0 {
		return nil
	}
	state, err := o.cluster.Load(ctx, name)
	if err != nil {
		return []string{fmt.Sprintf("cannot check whose the networks of %s are: %v", name, err)}
	}

	for _, n := range (ownership.Cluster{State: state}).AbandonedNetworks(declared) {
		owner := n.Spec.Labels[api.LabelStack]
		if !requester.HasConfirmed(owner) {
			continue
		}
		if err := o.giveNetwork(ctx, n.ID, name); err != nil {
			warnings = append(warnings, fmt.Sprintf("network %s still belongs to %s: %v. Add --confirm %[2]s to your next change too",
				n.Spec.Name, owner, err))
		}
	}
	return warnings
}

// hazardsOf returns takings as hazards that need their owners' names.
func hazardsOf(takings []ownership.Taking) (hazards []checks.Hazard) {
	for _, taking := range takings {
		hazards = append(hazards, checks.Hazard{Text: taking.Text, Stack: taking.Owner})
	}
	return hazards
}

// withMistakenName adds to a plan's refusals that the project has another stack's name, or has lost its own. That comes first, because it
// is the likely cause of the others. The stack's name overrules both.
//
// A rename is no hazard, for which a terminal asks whether to go on: the way on is to copy the data.
func (o owners) withMistakenName(ctx context.Context, d *planning.Deployment, refusals []string) ([]string, error) {
	if api.RequesterOf(ctx).HasConfirmed(d.State.Name) || planning.IsRollbackRequest(d.Req) {
		return refusals, nil
	}
	if len(refusals) > 0 {
		refusals = append(checks.TextsOf(hazardsOf(ownership.Namesake(d))), refusals...)
	}
	if !slices.ContainsFunc(d.Steps, func(st planning.Step) bool { return st.Action == api.ActionCreate }) {
		return refusals, nil
	}

	cluster, err := o.load(ctx, d.State)
	if err != nil {
		return nil, err
	}
	return append(cluster.Rename(ownership.ChangeOf(d)), refusals...), nil
}

// checkDraft refuses the services of a stack deploy before its first write.
func (o owners) checkDraft(ctx context.Context, name string, req api.StackCheck, isPruned func(swarm.ServiceSpec) bool) error {
	if len(req.Services) == 0 {
		return nil
	}
	state, err := o.cluster.Load(ctx, name)
	if err != nil {
		return err
	}
	// The prune comes first. After that, the stack no longer has what only the pruned services had.
	state.Services = slices.DeleteFunc(state.Services, func(service swarm.Service) bool { return isPruned(service.Spec) })
	cluster, err := o.load(ctx, state)
	if err != nil {
		return err
	}

	// Docker's command fails to create a network that exists, so no name would help.
	refusals := checks.TextsOf(hazardsOf(cluster.Takings(ownership.Change{Declared: ownership.Networks(req.DeclaredNetworks)})))
	change := ownership.Change{Services: req.Services}
	if !api.RequesterOf(ctx).HasConfirmed(name) {
		refusals = append(cluster.Rename(change), refusals...)
	}
	if len(refusals) > 0 {
		return apierror.Conflict("%s", api.Refused(name, refusals))
	}
	return checkConfirmed(ctx, hazardsOf(cluster.Takings(change)))
}

// checkContents refuses to make another stack's secret or config the named stack's. Each of the three may be missing.
func (o owners) checkContents(ctx context.Context, name string, secret *swarm.SecretSpec, config *swarm.ConfigSpec) error {
	var change ownership.Change
	if secret != nil {
		change.Declared = append(change.Declared, planning.ObjectRef{Kind: planning.KindSecret, Name: secret.Name})
	}
	if config != nil {
		change.Declared = append(change.Declared, planning.ObjectRef{Kind: planning.KindConfig, Name: config.Name})
	}
	if name == "" || len(change.Declared) == 0 {
		return nil
	}

	services, err := o.cluster.Services.ServiceList(ctx, nil, false)
	if err != nil {
		return err
	}
	state := &planning.State{Name: name, Services: services}
	if err := o.cluster.LoadSecretsAndConfigs(ctx, state); err != nil {
		return err
	}
	return checkConfirmed(ctx, hazardsOf(ownership.Cluster{State: state}.Takings(change)))
}
