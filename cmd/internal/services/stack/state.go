package stack

import (
	"cmp"
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// A release is one numbered version of a stack's services, and a rollout is the work of the cluster's leader to apply a
// release.

// clusterState is what the cluster holds at one moment, as far as it matters for planning or rolling out one stack.
type clusterState struct {
	name string // the stack's name; empty in an operation that is not of one stack, which gets all tasks
	// services holds the services of all stacks, because service names and ports are shared by the whole cluster.
	services      []swarm.Service
	replicaCounts map[string]api.ReplicaCount // by service ID
	stored        map[string]*object.Service  // by ID
	tasks         []*object.Task              // only this stack's tasks
	nodes         []swarm.Node
	networks      []object.Network
	closedPorts   []api.ClosedPort
	witnesses     []string // node IDs

	// bindState is loaded only for a request to roll back.
	bindState volumebinding.State

	// secrets and configs are empty until loadSecretsAndConfigs is called.
	secrets, configs []secretOrConfig
}

// secretOrConfig is the ID, name and labels of a secret or a config.
type secretOrConfig struct {
	id string
	swarm.Annotations
}

// loadState reads the cluster's state for the named stack, except for the secrets and configs.
func (s *Stacks) loadState(ctx context.Context, name string) (*clusterState, error) {
	// Unlike NodeList, ServiceNodes tells a stopped daemon from a dead host. The verdicts on services depend on that.
	nodes, err := s.Services.Cluster.ServiceNodes(ctx)
	if err != nil {
		return nil, err
	}
	state := &clusterState{name: name, nodes: nodes, stored: map[string]*object.Service{}, replicaCounts: map[string]api.ReplicaCount{}}

	cluster, err := s.Services.State(ctx)
	if err != nil {
		return nil, err
	}
	for _, service := range cluster.Services {
		state.services = append(state.services, control.ServiceView(service.Service))
		state.stored[service.ID] = service.Service
		state.replicaCounts[service.ID] = service.Replicas
	}
	state.tasks = xslices.Filter(cluster.Tasks, func(task *object.Task) bool { return name == "" || state.owns(task.Labels) })

	state.closedPorts = s.closedPorts(ctx)
	if s.Witnesses != nil {
		state.witnesses = s.Witnesses()
	}

	err = s.Services.Cluster.ServiceNetworks(ctx, func(networks []object.Network) error {
		state.networks = networks
		return nil
	})
	return state, err
}

// loadSecretsAndConfigs reads the cluster's secrets and configs into state.
func (s *Stacks) loadSecretsAndConfigs(ctx context.Context, state *clusterState) error {
	secrets, err := s.Services.Contents().SecretList(ctx, nil)
	if err != nil {
		return err
	}
	configs, err := s.Services.Contents().ConfigList(ctx, nil)
	if err != nil {
		return err
	}

	state.secrets = nil
	for _, secret := range secrets {
		state.secrets = append(state.secrets, secretOrConfig{secret.ID, secret.Spec.Annotations})
	}
	state.configs = nil
	for _, config := range configs {
		state.configs = append(state.configs, secretOrConfig{config.ID, config.Spec.Annotations})
	}
	return nil
}

// owns reports whether an object with the given labels belongs to the stack.
func (s *clusterState) owns(labels map[string]string) bool { return labels[api.LabelStack] == s.name }

// ownServices returns the services that belong to the stack.
func (s *clusterState) ownServices() []swarm.Service {
	return xslices.Filter(s.services, func(service swarm.Service) bool { return s.owns(service.Spec.Labels) })
}

// runningRelease describes the stack's current services in the form of a release, without depends_on.
func (s *clusterState) runningRelease() *api.ReleaseSpec {
	release := &api.ReleaseSpec{}
	for _, service := range s.ownServices() {
		release.Services = append(release.Services, api.ReleaseService{Spec: s.withNetworkNames(service.Spec)})
	}
	return release
}

// service returns the service with the given name, of any stack, or nil.
func (s *clusterState) service(name string) *swarm.Service {
	return find(s.services, func(service *swarm.Service) bool { return service.Spec.Name == name })
}

// network returns the network with the given name or ID, or nil.
func (s *clusterState) network(nameOrID string) *object.Network {
	return find(s.networks, func(n *object.Network) bool { return n.Spec.Name == nameOrID || n.ID == nameOrID })
}

// node returns the host with the given name or ID, or the zero Node.
func (s *clusterState) node(nameOrID string) swarm.Node {
	for _, node := range s.nodes {
		if node.ID == nameOrID || node.Description.Hostname == nameOrID {
			return node
		}
	}
	return swarm.Node{}
}

// isOnDownHost reports whether a task's host, or the daemon on that host, is down.
func (s *clusterState) isOnDownHost(task *object.Task) bool {
	state := s.node(task.Host()).Status.State
	return state != "" && state != swarm.NodeStateReady
}

// isUp reports whether a host is a member, and its daemon answers.
func (s *clusterState) isUp(nodeID string) bool {
	return s.node(nodeID).Status.State == swarm.NodeStateReady
}

// hostname returns a host's name. Of one that has left the cluster only the ID is known.
func (s *clusterState) hostname(nodeID string) string {
	return cmp.Or(s.node(nodeID).Description.Hostname, nodeID)
}

// tasksOf returns a service's tasks, newest first.
func (s *clusterState) tasksOf(service *swarm.Service) []*object.Task {
	tasks := xslices.Filter(s.tasks, func(task *object.Task) bool { return task.Service == service.ID })
	slices.SortFunc(tasks, func(a, b *object.Task) int { return object.Older(b, a) })
	return tasks
}

// task returns the stack's task with the given ID, or nil.
func (s *clusterState) task(id string) *object.Task {
	if i := slices.IndexFunc(s.tasks, func(task *object.Task) bool { return task.ID == id }); i >= 0 {
		return s.tasks[i]
	}
	return nil
}

// hasSpec reports whether the service that spec names exists, and has an equivalent spec.
func (s *clusterState) hasSpec(spec swarm.ServiceSpec) bool {
	current := s.service(spec.Name)
	return current != nil && len(s.changesTo(current, spec)) == 0
}

// withNetworkNames returns a copy of spec that refers to its networks by name, as a release does, instead of by ID.
func (s *clusterState) withNetworkNames(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec.TaskTemplate.Networks = slices.Clone(spec.TaskTemplate.Networks)
	for i, attachment := range spec.TaskTemplate.Networks {
		if n := s.network(attachment.Target); n != nil {
			spec.TaskTemplate.Networks[i].Target = n.Spec.Name
		}
	}
	return spec
}

// withSecretAndConfigIDs returns a copy of spec with the IDs of its secrets and configs filled in. A release has only
// their names, but the service API requires the IDs.
func (s *clusterState) withSecretAndConfigIDs(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec = api.CloneSpec(spec)
	for _, ref := range spec.TaskTemplate.ContainerSpec.Secrets {
		ref.SecretID = idByName(s.secrets, ref.SecretName)
	}
	for _, ref := range spec.TaskTemplate.ContainerSpec.Configs {
		ref.ConfigID = idByName(s.configs, ref.ConfigName)
	}
	return spec
}

// idByName returns the ID of the secret or config with the given name, or "".
func idByName(candidates []secretOrConfig, name string) string {
	for _, candidate := range candidates {
		if candidate.Name == name {
			return candidate.id
		}
	}
	return ""
}
