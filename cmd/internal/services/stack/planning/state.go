package planning

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// State is what the cluster holds at one moment, as far as it matters for planning or rolling out one stack.
type State struct {
	Name string // the stack's name; empty in an operation that is not of one stack, which gets all tasks
	// Services holds the services of all stacks, because service names and ports are shared by the whole cluster.
	Services      []swarm.Service
	ReplicaCounts map[string]api.ReplicaCount // by service ID
	Stored        map[string]*object.Service  // by ID
	Tasks         []*object.Task              // only this stack's tasks
	Nodes         []swarm.Node
	Networks      []object.Network
	ClosedPorts   []api.ClosedPort
	Witnesses     []string // node IDs

	// BindState is loaded only for a request to roll back.
	BindState volumebinding.State

	// Secrets and Configs are empty until LoadSecretsAndConfigs is called.
	Secrets, Configs []SecretOrConfig
}

// SecretOrConfig is the ID, name and labels of a secret or a config.
type SecretOrConfig struct {
	ID string
	swarm.Annotations
}

// Owns reports whether an object with the given labels belongs to the stack.
func (s *State) Owns(labels map[string]string) bool { return labels[api.LabelStack] == s.Name }

// OwnServices returns the services that belong to the stack.
func (s *State) OwnServices() []swarm.Service {
	return xslices.Filter(s.Services, func(service swarm.Service) bool { return s.Owns(service.Spec.Labels) })
}

// RunningRelease describes the stack's current services in the form of a release, without depends_on.
func (s *State) RunningRelease() *api.ReleaseSpec {
	release := &api.ReleaseSpec{}
	for _, service := range s.OwnServices() {
		release.Services = append(release.Services, api.ReleaseService{Spec: s.WithNetworkNames(service.Spec)})
	}
	return release
}

// Service returns the service with the given name, of any stack, or nil.
func (s *State) Service(name string) *swarm.Service {
	return xslices.Find(s.Services, func(service *swarm.Service) bool { return service.Spec.Name == name })
}

// network returns the network with the given name or ID, or nil.
func (s *State) network(nameOrID string) *object.Network {
	return xslices.Find(s.Networks, func(n *object.Network) bool { return n.Spec.Name == nameOrID || n.ID == nameOrID })
}

// Node returns the host with the given name or ID, or the zero Node.
func (s *State) Node(nameOrID string) swarm.Node {
	for _, node := range s.Nodes {
		if node.ID == nameOrID || node.Description.Hostname == nameOrID {
			return node
		}
	}
	return swarm.Node{}
}

// isOnDownHost reports whether a task's host, or the daemon on that host, is down.
func (s *State) isOnDownHost(task *object.Task) bool {
	state := s.Node(task.Host()).Status.State
	return state != "" && state != swarm.NodeStateReady
}

// IsUp reports whether a host is a member, and its daemon answers.
func (s *State) IsUp(nodeID string) bool {
	return s.Node(nodeID).Status.State == swarm.NodeStateReady
}

// hostname returns a host's name. Of one that has left the cluster only the ID is known.
func (s *State) hostname(nodeID string) string {
	return cmp.Or(s.Node(nodeID).Description.Hostname, nodeID)
}

// tasksOf returns a service's tasks, newest first.
func (s *State) tasksOf(service *swarm.Service) []*object.Task {
	tasks := xslices.Filter(s.Tasks, func(task *object.Task) bool { return task.Service == service.ID })
	slices.SortFunc(tasks, func(a, b *object.Task) int { return object.Older(b, a) })
	return tasks
}

// task returns the stack's task with the given ID, or nil.
func (s *State) task(id string) *object.Task {
	if i := slices.IndexFunc(s.Tasks, func(task *object.Task) bool { return task.ID == id }); i >= 0 {
		return s.Tasks[i]
	}
	return nil
}

// hasSpec reports whether the service that spec names exists, and has an equivalent spec.
func (s *State) hasSpec(spec swarm.ServiceSpec) bool {
	current := s.Service(spec.Name)
	return current != nil && len(s.changesTo(current, spec)) == 0
}

// WithNetworkNames returns a copy of spec that refers to its networks by name, as a release does, instead of by ID.
func (s *State) WithNetworkNames(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec.TaskTemplate.Networks = slices.Clone(spec.TaskTemplate.Networks)
	for i, attachment := range spec.TaskTemplate.Networks {
		if n := s.network(attachment.Target); n != nil {
			spec.TaskTemplate.Networks[i].Target = n.Spec.Name
		}
	}
	return spec
}

// WithSecretAndConfigIDs returns a copy of spec with the IDs of its secrets and configs filled in. A release has only
// their names, but the service API requires the IDs.
func (s *State) WithSecretAndConfigIDs(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec = api.CloneSpec(spec)
	for _, ref := range spec.TaskTemplate.ContainerSpec.Secrets {
		ref.SecretID = idByName(s.Secrets, ref.SecretName)
	}
	for _, ref := range spec.TaskTemplate.ContainerSpec.Configs {
		ref.ConfigID = idByName(s.Configs, ref.ConfigName)
	}
	return spec
}

// idByName returns the ID of the secret or config with the given name, or "".
func idByName(candidates []SecretOrConfig, name string) string {
	for _, candidate := range candidates {
		if candidate.Name == name {
			return candidate.ID
		}
	}
	return ""
}

// OwnSpecs returns the specs of the stack's services.
func (s *State) OwnSpecs() (specs []swarm.ServiceSpec) {
	for _, service := range s.OwnServices() {
		specs = append(specs, service.Spec)
	}
	return specs
}

// TaskWithService returns a task of the stack and its service. The service is nil if either is unknown.
func (s *State) TaskWithService(taskID string) (*object.Task, *swarm.Service) {
	task := s.task(taskID)
	if task == nil {
		return nil, nil
	}
	return task, xslices.Find(s.OwnServices(), func(service *swarm.Service) bool { return service.ID == task.Service })
}

// LastHosts returns the IDs of the hosts on which the stack's replicas last had a container, by service name.
func (s *State) LastHosts() map[string][]string {
	hosts := map[string][]string{}
	for _, service := range s.OwnServices() {
		seenSlots := map[int]bool{}
		for _, task := range s.tasksOf(&service) {
			// The tasks of a global service have no slots, so all of them count.
			hasNewerTask := seenSlots[task.Slot] && !IsGlobal(service.Spec)
			if task.Status.Container == "" || hasNewerTask {
				continue
			}
			seenSlots[task.Slot] = true
			hosts[service.Spec.Name] = append(hosts[service.Spec.Name], task.Node)
		}
	}
	return hosts
}
