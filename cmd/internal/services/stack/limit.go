package stack

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/limits"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// limitCallTimeout bounds a host's answer, for which it may have to receive the limits and free memory.
const limitCallTimeout = 30 * time.Second

// StackLimit changes a stack's limits, and returns once they are in force on all hosts that are not down.
func (s *Stacks) StackLimit(ctx context.Context, name string, update api.StackLimitsUpdate) (api.StackLimitsResult, error) {
	if err := validateStackName(name); err != nil {
		return api.StackLimitsResult{}, err
	}
	operation := "limit " + name
	if err := s.CatchUp(ctx, operation); err != nil {
		return api.StackLimitsResult{}, err
	}
	target, err := loadLimitTarget(ctx, s, name)
	if err != nil {
		return api.StackLimitsResult{}, err
	}
	if err := target.check(ctx, update); err != nil {
		return api.StackLimitsResult{}, err
	}

	req := limits.Request{Stack: name}
	err = s.records().Update(ctx, operation, func(ctx context.Context) (store.Txn, error) {
		policy, unchanged, err := s.records().LoadPolicy(ctx, name, store.ReadFromLeader)
		req.Limits = update.Apply(policy.Limits)
		if err != nil || req.Limits == policy.Limits {
			return store.Txn{}, err
		}
		policy.Limits = req.Limits
		return s.records().PolicyTxn(ctx, name, policy, unchanged, "set the limits: "+req.Limits.String())
	})
	if err != nil {
		return api.StackLimitsResult{}, err
	}

	states, err := target.askHosts(ctx, limits.CallApply, req)
	if obstacles := limits.Obstacles(name, states, target.specs); req.Limits.IsSet() && len(obstacles) > 0 {
		err = errors.Join(err, errors.New(strings.Join(obstacles, "\n")))
	}
	if err != nil {
		return api.StackLimitsResult{}, apierror.Unavailable("the limits of %s are stored, but not in force everywhere:\n%v", name, err)
	}
	return api.StackLimitsResult{Limits: req.Limits, DownHosts: target.downHosts}, nil
}

// limitTarget is a stack whose limits are about to change.
type limitTarget struct {
	peers   rpc.Sender
	name    string
	present api.StackLimits
	specs   []swarm.ServiceSpec
	// hosts may run its containers. Any host may have one of compose run.
	hosts []object.Node
	// downHosts has the names of the hosts that are down, and had replicas of the stack.
	downHosts []string
}

func loadLimitTarget(ctx context.Context, s *Stacks, name string) (limitTarget, error) {
	policy, _, err := s.records().LoadPolicy(ctx, name, store.ReadLocal)
	if err != nil {
		return limitTarget{}, err
	}
	state, err := s.loadOrchestratorState(ctx)
	if err != nil {
		return limitTarget{}, err
	}
	if !policy.Limits.IsSet() && !planning.HasServiceOfStack(state.Services, name) {
		return limitTarget{}, errNoStack(name)
	}

	target := limitTarget{peers: s.Peers, name: name, present: policy.Limits}
	isOwn := map[string]bool{}
	for _, service := range state.Services {
		if service.Spec.Labels[api.LabelStack] == name {
			isOwn[service.ID] = true
			target.specs = append(target.specs, service.Spec)
		}
	}
	for _, host := range state.Nodes {
		hasReplica := slices.ContainsFunc(state.Tasks, func(t *object.Task) bool { return t.Node == host.ID && isOwn[t.Service] && !t.Ended() })
		isWitness := s.Witnesses != nil && slices.Contains(s.Witnesses(), host.ID)
		switch {
		case hasReplica && host.Status.State == swarm.NodeStateDown:
			target.downHosts = append(target.downHosts, host.Name())
		case hasReplica, host.Status.State == swarm.NodeStateReady && !isWitness:
			target.hosts = append(target.hosts, host)
		}
	}
	return target, nil
}

// check refuses limits that would not bind the whole stack, and those that would harm it unless the user has confirmed that.
// Removing a limit is always possible.
func (target limitTarget) check(ctx context.Context, update api.StackLimitsUpdate) error {
	if err := limits.Validate(update, target.hosts); err != nil {
		return err
	}
	if !update.Apply(api.StackLimits{}).IsSet() {
		return nil
	}

	states, err := target.askHosts(ctx, limits.CallInspect, limits.Request{Stack: target.name, Limits: update.Apply(target.present)})
	if err != nil {
		return apierror.Unavailable("the limits of %s were not changed, because a host does not answer: %v", target.name, err)
	}
	reasons := limits.Escapes(target.name, target.specs)
	if len(reasons) == 0 { // or else no restart would help
		reasons = limits.Obstacles(target.name, states, target.specs)
	}
	if len(reasons) > 0 {
		return apierror.Conflict("the limits would not bind all of %s, so nothing was changed:\n  %s", target.name, strings.Join(reasons, "\n  "))
	}
	return errUnconfirmed(api.RequesterOf(ctx).Lacking([]string{target.name}), limits.Hazards(target.name, update, states))
}

// askHosts makes a call on a stack's hosts at once, and returns the answers by host name.
func (target limitTarget) askHosts(
	ctx context.Context, call rpc.Call[limits.Request, limits.HostState], req limits.Request,
) (map[string]limits.HostState, error) {
	ctx, cancel := context.WithTimeout(ctx, limitCallTimeout)
	defer cancel()

	var nodes []cluster.Node
	for _, host := range target.hosts {
		nodes = append(nodes, cluster.Node{ID: cluster.NodeID(host.ID), Name: host.Name()})
	}
	answers, err := call.DoAll(ctx, target.peers, nodes, req)

	states := map[string]limits.HostState{}
	for _, n := range nodes {
		states[n.Name] = answers[n.ID]
	}
	return states, err
}

// checkEscapes refuses services whose containers would not keep to their stack's limits.
func checkEscapes(ctx context.Context, st store.Store, d *planning.Deployment) (refusals []string, err error) {
	policy, err := object.LocalPolicy(ctx, st, d.State.Name)
	if err != nil || !policy.Limits.IsSet() {
		return nil, err
	}
	return limits.Escapes(d.State.Name, planning.SpecsOf(d.Target.ToApply)), nil
}

// checkNewEscape is checkEscapes for a service that is written without a release. running is nil for a new service. A service that
// escapes already can still be scaled and updated.
func checkNewEscape(ctx context.Context, stored *records.Store, running *swarm.ServiceSpec, wanted swarm.ServiceSpec) error {
	stack := wanted.Labels[api.LabelStack]
	escapes := func(spec swarm.ServiceSpec) bool {
		return spec.Labels[api.LabelStack] == stack && len(limits.Escapes(stack, []swarm.ServiceSpec{spec})) > 0
	}
	if stack == "" || !escapes(wanted) || running != nil && escapes(*running) {
		return nil
	}

	policy, _, err := stored.LoadPolicy(ctx, stack, store.ReadLocal)
	if err != nil || !policy.Limits.IsSet() {
		return err
	}
	return apierror.Conflict("stack %s has limits, so %s needs the container label %s=%[1]s, and cannot have a cgroup_parent",
		stack, wanted.Name, api.LabelStack)
}
