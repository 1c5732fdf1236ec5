package stack

import (
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// clusterState is what the cluster holds at one moment, as far as one clusterState depends on it.
type clusterState struct {
	name          string
	services      []swarm.Service             // of all stacks, since names and ports are shared
	replicaCounts map[string]api.ReplicaCount // of those, by ID
	tasks         []swarm.Task                // of this stack
	nodes         []swarm.Node
	networks      []object.Network

	secrets, configs []file // only after lookAtFiles
}

// file is a secret or a config.
type file struct {
	id string
	swarm.Annotations
}

// loadState reads a stack's state. The tasks come last, so that they include the cause of what a service shows.
func (k *Stacks) loadState(ctx context.Context, name string) (s *clusterState, err error) {
	s = &clusterState{name: name, replicaCounts: map[string]api.ReplicaCount{}}
	if s.nodes, err = k.Services.Cluster.NodeList(ctx, nil); err != nil {
		return nil, err
	}

	rollouts, err := k.Services.RolloutList(ctx, nil)
	if err != nil {
		return nil, err
	}
	for _, r := range rollouts {
		s.services, s.replicaCounts[r.Service.ID] = append(s.services, r.Service), r.ReplicaCount
	}

	if s.tasks, err = k.Services.TaskList(ctx, api.Filters{"label": {api.LabelStack + "=" + name: true}}); err != nil {
		return nil, err
	}

	return s, k.Services.Cluster.ServiceNetworks(ctx, func(all []object.Network) error {
		s.networks = all
		return nil
	})
}

func (k *Stacks) loadSecretsAndConfigs(ctx context.Context, s *clusterState) error {
	secrets, err := k.Services.SecretList(ctx, nil)
	if err != nil {
		return err
	}
	configs, err := k.Services.ConfigList(ctx, nil)
	if err != nil {
		return err
	}

	s.secrets, s.configs = nil, nil
	for _, v := range secrets {
		s.secrets = append(s.secrets, file{v.ID, v.Spec.Annotations})
	}
	for _, v := range configs {
		s.configs = append(s.configs, file{v.ID, v.Spec.Annotations})
	}
	return nil
}

func (s *clusterState) owns(labels map[string]string) bool { return labels[api.LabelStack] == s.name }

// ownServices returns the stack's services.
func (s *clusterState) ownServices() []swarm.Service {
	return slices.DeleteFunc(slices.Clone(s.services), func(v swarm.Service) bool { return !s.owns(v.Spec.Labels) })
}

// runningRelease returns the release that the stack's services amount to.
func (s *clusterState) runningRelease() *api.ReleaseSpec {
	r := &api.ReleaseSpec{}
	for _, v := range s.ownServices() {
		r.Services = append(r.Services, api.ReleaseService{Spec: s.withNetworkNames(v.Spec)})
	}
	return r
}

func (s *clusterState) service(name string) *swarm.Service {
	return find(s.services, func(v *swarm.Service) bool { return v.Spec.Name == name })
}

func (s *clusterState) network(nameOrID string) *object.Network {
	return find(s.networks, func(v *object.Network) bool { return v.Spec.Name == nameOrID || v.ID == nameOrID })
}

// node returns a host by its name or ID, or the zero Node.
func (s *clusterState) node(ref string) swarm.Node {
	if n := find(s.nodes, func(n *swarm.Node) bool { return n.ID == ref || n.Description.Hostname == ref }); n != nil {
		return *n
	}
	return swarm.Node{}
}

// isOnDownHost reports whether a task's host is down, or its daemon is.
func (s *clusterState) isOnDownHost(t swarm.Task) bool {
	state := s.node(t.NodeID).Status.State
	return state != "" && state != swarm.NodeStateReady
}

// tasksOf returns a service's tasks.
func (s *clusterState) tasksOf(service *swarm.Service) []swarm.Task {
	return slices.DeleteFunc(slices.Clone(s.tasks), func(t swarm.Task) bool { return t.ServiceID != service.ID })
}

// withNetworkNames returns a service's spec with its networks named, as a release has them.
func (s *clusterState) withNetworkNames(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec.TaskTemplate.Networks = slices.Clone(spec.TaskTemplate.Networks)
	for i, on := range spec.TaskTemplate.Networks {
		if n := s.network(on.Target); n != nil {
			spec.TaskTemplate.Networks[i].Target = n.Spec.Name
		}
	}
	return spec
}

// withIDs returns a spec whose secrets and configs have their IDs, as the API wants them.
func (s *clusterState) withIDs(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec = api.CloneSpec(spec)
	for _, r := range spec.TaskTemplate.ContainerSpec.Secrets {
		r.SecretID = idOf(s.secrets, r.SecretName)
	}
	for _, r := range spec.TaskTemplate.ContainerSpec.Configs {
		r.ConfigID = idOf(s.configs, r.ConfigName)
	}
	return spec
}

// idOf returns the ID of the file with a name, or "".
func idOf(files []file, name string) string {
	if f := find(files, func(f *file) bool { return f.Name == name }); f != nil {
		return f.id
	}
	return ""
}

func find[T any](all []T, is func(*T) bool) *T {
	for i := range all {
		if is(&all[i]) {
			return &all[i]
		}
	}
	return nil
}

func hasEnded(t swarm.Task) bool {
	switch t.Status.State {
	case swarm.TaskStateComplete, swarm.TaskStateFailed, swarm.TaskStateRejected, swarm.TaskStateShutdown, swarm.TaskStateOrphaned:
		return true
	}
	return false
}

func isGlobal(spec swarm.ServiceSpec) bool {
	return spec.Mode.Global != nil || spec.Mode.GlobalJob != nil
}

// mayComplete reports whether a replica that exits with 0 has done its work.
func mayComplete(spec swarm.ServiceSpec) bool {
	return api.IsJob(spec) || spec.TaskTemplate.ContainerSpec.Labels[api.LabelMayComplete] == "true"
}

func updateState(s *swarm.Service) swarm.UpdateState {
	if s.UpdateStatus == nil {
		return ""
	}
	return s.UpdateStatus.State
}

func isPaused(s *swarm.Service) bool {
	return updateState(s) == swarm.UpdateStatePaused || updateState(s) == swarm.UpdateStateRollbackPaused
}

func isRolledBack(s *swarm.Service) bool {
	state := updateState(s)
	return state == swarm.UpdateStateRollbackStarted || state == swarm.UpdateStateRollbackPaused || state == swarm.UpdateStateRollbackCompleted
}

func isUpdating(s *swarm.Service) bool {
	return updateState(s) == swarm.UpdateStateUpdating || updateState(s) == swarm.UpdateStateRollbackStarted
}
