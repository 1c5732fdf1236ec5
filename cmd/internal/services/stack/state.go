package stack

import (
	"context"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// closedPorts returns the ingress ports that hosts could not open.
func (s *Stacks) closedPorts(ctx context.Context) (closed []api.ClosedPort) {
	reports, _ := object.ClosedPorts(ctx, s.store()) // one host's damaged report must not hold up all deploys
	for _, p := range reports {
		closed = append(closed, api.ClosedPort{Service: p.Service, Port: p.Port, NodeID: p.Node, Why: untrusted.Line(p.Why)})
	}
	return closed
}

func (s *Stacks) loadSchedules(ctx context.Context) (planning.ScheduleTable, error) {
	stored, err := object.Schedules(ctx, s.store(), store.ReadLocal)
	table := planning.ScheduleTable{}
	for _, sched := range stored {
		table[sched.Volume] = sched.CopySchedule
	}
	return table, err
}

// loadState reads the cluster's state for the named stack, except for the secrets and configs.
func (s *Stacks) loadState(ctx context.Context, name string) (*planning.State, error) {
	// Unlike NodeList, ServiceNodes tells a stopped daemon from a dead host. The verdicts on services depend on that.
	nodes, err := s.Services.Cluster.ServiceNodes(ctx)
	if err != nil {
		return nil, err
	}
	state := &planning.State{
		Name: name, Nodes: object.SwarmNodes(nodes), Stored: map[string]*object.Service{}, ReplicaCounts: map[string]api.ReplicaCount{},
	}

	cluster, err := s.Services.State(ctx)
	if err != nil {
		return nil, err
	}
	for _, service := range cluster.Services {
		state.Services = append(state.Services, control.ServiceView(service.Service))
		state.Stored[service.ID] = service.Service
		state.ReplicaCounts[service.ID] = service.Replicas
	}
	state.Tasks = xslices.Filter(cluster.Tasks, func(task *object.Task) bool { return name == "" || state.Owns(task.Labels) })

	state.ClosedPorts = s.closedPorts(ctx)
	if s.Witnesses != nil {
		state.Witnesses = s.Witnesses()
	}

	err = s.Services.Cluster.ServiceNetworks(ctx, func(networks []object.Network) error {
		state.Networks = networks
		return nil
	})
	return state, err
}

// loadSecretsAndConfigs reads the cluster's secrets and configs into state.
func (s *Stacks) loadSecretsAndConfigs(ctx context.Context, state *planning.State) error {
	secrets, err := s.Services.Contents().SecretList(ctx, nil)
	if err != nil {
		return err
	}
	configs, err := s.Services.Contents().ConfigList(ctx, nil)
	if err != nil {
		return err
	}

	state.Secrets = nil
	for _, secret := range secrets {
		state.Secrets = append(state.Secrets, planning.SecretOrConfig{ID: secret.ID, Annotations: secret.Spec.Annotations})
	}
	state.Configs = nil
	for _, config := range configs {
		state.Configs = append(state.Configs, planning.SecretOrConfig{ID: config.ID, Annotations: config.Spec.Annotations})
	}
	return nil
}

// loadRollbackPlan returns how a stack's active rollout would be undone. It returns nil if there is none, or its plan is damaged.
func (dp deployPlanner) loadRollbackPlan(ctx context.Context, name string) *planning.RollbackPlan {
	pair, exists, err := store.Get(ctx, dp.store(), records.KeyRolloutPlan+name, store.ReadLocal)
	if err != nil || !exists {
		return nil
	}
	stored, err := object.Unpack[planning.RolloutPlan](pair.Value)
	if err != nil {
		return nil
	}
	return stored.Rollback
}
