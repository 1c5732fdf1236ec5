// Package clusterstate reads the input of package planning from the cluster.
package clusterstate

import (
	"context"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

// Reader reads this host's view of the cluster.
type Reader struct {
	Services control.Reporter
	// Witnesses returns the IDs of the nodes that only vote. It may be nil.
	Witnesses func() []string
}

// ClosedPorts returns the ingress ports that hosts could not open.
func (r Reader) ClosedPorts(ctx context.Context) (closed []api.ClosedPort) {
	reports, _ := object.ClosedPorts(ctx, r.Services.Store) // one host's damaged report must not hold up all deploys
	for _, p := range reports {
		closed = append(closed, api.ClosedPort{Service: p.Service, Port: p.Port, NodeID: p.Node, Why: untrusted.Line(p.Why)})
	}
	return closed
}

// Schedules reads the schedules of copies, of all stacks.
func (r Reader) Schedules(ctx context.Context) (planning.ScheduleTable, error) {
	stored, err := object.Schedules(ctx, r.Services.Store, store.ReadLocal)
	table := planning.ScheduleTable{}
	for _, sched := range stored {
		table[sched.Volume] = sched.CopySchedule
	}
	return table, err
}

// Load reads the cluster's state for the named stack, except for the secrets and configs.
func (r Reader) Load(ctx context.Context, name string) (*planning.State, error) {
	// Unlike NodeList, ServiceNodes tells a stopped daemon from a dead host. The verdicts on services depend on that.
	nodes, err := r.Services.Cluster.ServiceNodes(ctx)
	if err != nil {
		return nil, err
	}
	state := &planning.State{
		Name: name, Nodes: object.SwarmNodes(nodes), Stored: map[string]*object.Service{}, ReplicaCounts: map[string]api.ReplicaCount{},
	}

	cluster, err := r.Services.State(ctx)
	if err != nil {
		return nil, err
	}
	for _, service := range cluster.Services {
		state.Services = append(state.Services, control.ServiceView(service.Service))
		state.Stored[service.ID] = service.Service
		state.ReplicaCounts[service.ID] = service.Replicas
	}
	state.Tasks = xslices.Filter(cluster.Tasks, func(task *object.Task) bool {
		service := state.Stored[task.Service] // a task keeps its labels if its service joins the stack
		return name == "" || state.Owns(task.Labels) || service != nil && state.Owns(service.Spec.Labels)
	})

	state.ClosedPorts = r.ClosedPorts(ctx)
	if r.Witnesses != nil {
		state.Witnesses = r.Witnesses()
	}

	err = r.Services.Cluster.ServiceNetworks(ctx, func(networks []object.Network) error {
		state.Networks = networks
		return nil
	})
	return state, err
}

// LoadSecretsAndConfigs reads the cluster's secrets and configs into state.
func (r Reader) LoadSecretsAndConfigs(ctx context.Context, state *planning.State) error {
	secrets, err := r.Services.Contents().SecretList(ctx, nil)
	if err != nil {
		return err
	}
	configs, err := r.Services.Contents().ConfigList(ctx, nil)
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
