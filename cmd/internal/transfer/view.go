package transfer

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// A binding's Global is set if the replica belongs to a global service.

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
}

// Nodes describes the cluster's hosts.
type Nodes interface {
	// ServiceNodes lists the hosts as the scheduler sees them: a host that is leaving the cluster is paused.
	ServiceNodes(ctx context.Context) ([]object.Node, error)
	NodeInspect(ctx context.Context, ref string) (swarm.Node, error)
}

// View is the state of the cluster at one moment, as far as it concerns volumes. Its methods do no I/O.
type View struct {
	// Nodes are the hosts, sorted by name, with the volumes and snapshots that each has last reported. Witnesses, which only vote
	// and have no volumes, are left out.
	Nodes []object.Node
	// Services are by name. Several views share them, so they must not be modified.
	Services map[string]*object.Service
	// Bindings tie replicas to volumes on particular hosts. The bindings of removed services are included.
	Bindings []*object.Binding
	// Directories are the bindings to the sources of bind mounts.
	Directories []*object.Binding
	// Tasks is nil until [ViewLoader.LoadTasks] is called.
	Tasks []*object.Task
}

// ViewLoader reads views from the cluster's store.
type ViewLoader struct {
	Cluster Cluster
	Store   store.Store
	Nodes   Nodes

	serviceCache object.ServiceCache
}

// Load returns a view without tasks. It reads from the leader if fresh is set, and otherwise from this host's local store.
func (l *ViewLoader) Load(ctx context.Context, fresh bool) (View, error) {
	bindings, directories, err := object.BindingsByKind(ctx, l.Store, fresh)
	if err != nil {
		return View{}, err
	}
	services, err := l.serviceCache.Services(ctx, l.Store, fresh)
	if err != nil {
		return View{}, err
	}
	nodes, err := l.loadNodes(ctx, fresh)
	if err != nil {
		return View{}, err
	}

	view := View{Nodes: nodes, Services: map[string]*object.Service{}, Bindings: bindings, Directories: directories}
	for _, service := range services {
		view.Services[service.Spec.Name] = service
	}
	return view, nil
}

// LoadTasks prepares a view for placement checks. It adds the tasks in the local store, and drops the constraints that would follow
// the data. It is a separate step because the loops that load a view every few seconds need neither.
func (l *ViewLoader) LoadTasks(ctx context.Context, view *View) (err error) {
	for name, service := range view.Services {
		view.Services[name] = volumebinding.WithoutPin(ctx, l.Store, service)
	}

	view.Tasks, err = object.Tasks(ctx, l.Store, store.ReadLocal)
	return err
}

func (l *ViewLoader) loadNodes(ctx context.Context, fresh bool) ([]object.Node, error) {
	reports, err := object.Storages(ctx, l.Store, fresh)
	if err != nil {
		return nil, err
	}
	hosts, err := l.Nodes.ServiceNodes(ctx)
	if err != nil {
		return nil, err
	}

	var nodes []object.Node
	for _, member := range l.Cluster.Members() {
		i := slices.IndexFunc(hosts, func(host object.Node) bool { return host.ID == string(member.ID) })
		if i < 0 || member.Witness {
			continue
		}

		node := object.Node{Node: hosts[i].Node, Worker: member.IsWorker()}
		for _, report := range reports {
			if report.Node == node.ID {
				node.Volumes = report.Instances
				node.Snapshots = report.Snapshots
				node.Room = report.Room
			}
		}
		nodes = append(nodes, node)
	}
	slices.SortFunc(nodes, func(a, b object.Node) int { return cmp.Compare(a.Name(), b.Name()) })
	return nodes, nil
}

// Node returns the node with an ID. For a host that has left the cluster, it returns a node that has only the ID and is not up.
func (v *View) Node(id string) object.Node {
	for _, node := range v.Nodes {
		if node.ID == id {
			return node
		}
	}
	return object.Node{Node: swarm.Node{ID: id}}
}

// HasNode reports whether the view has a node with that ID.
func (v *View) HasNode(id string) bool {
	return slices.ContainsFunc(v.Nodes, func(node object.Node) bool { return node.ID == id })
}

// IsUp reports whether a host is alive. It may still be drained or paused.
func IsUp(node object.Node) bool { return node.Status.State == swarm.NodeStateReady }

// HasLiveVolume reports whether a host has a volume of that name, other than the read-only one that a move or a restore left behind.
func HasLiveVolume(node object.Node, name string) bool {
	return slices.ContainsFunc(node.Volumes, func(instance volume.Instance) bool {
		return instance.Name == name && instance.MovedTo == ""
	})
}

// PinsToNode reports whether a binding keeps its replica on the given node.
func (v *View) PinsToNode(binding *object.Binding, nodeID string) bool {
	if binding.Node != nodeID {
		return false
	}

	service := v.Services[binding.Service]
	if service == nil {
		// The binding of a removed service applies again once the service is redeployed.
		return binding.Global == ""
	}

	// The binding has no effect if the service no longer mounts the volume.
	return len(v.MountsOf(binding)) > 0
}

// MountsOf returns the mounts by which a binding's service uses the volume. A removed service has none.
func (v *View) MountsOf(binding *object.Binding) (mounts []mount.Mount) {
	service := v.Services[binding.Service]
	if service == nil {
		return nil
	}
	for _, m := range service.Mounts() {
		prefix, _, isTemplate := strings.Cut(m.Source, "{{")
		if m.Source == binding.Volume || (isTemplate && strings.HasPrefix(binding.Volume, prefix)) {
			mounts = append(mounts, m)
		}
	}
	return mounts
}

// BoundReplicas returns the replicas that are bound to any of the named volumes on a node.
func (v *View) BoundReplicas(nodeID string, names []string) []object.Replica {
	var replicas []object.Replica
	for _, binding := range v.Bindings {
		isBound := slices.Contains(names, binding.Volume) && v.PinsToNode(binding, nodeID)
		if isBound && !slices.Contains(replicas, binding.Replica) {
			replicas = append(replicas, binding.Replica)
		}
	}
	return replicas
}

// ShouldRun reports whether a replica has a task that runs or is about to.
func (v *View) ShouldRun(replica object.Replica) bool {
	service := v.Services[replica.Service]
	return slices.ContainsFunc(v.Tasks, func(task *object.Task) bool { return isTaskOf(task, service, replica) && isActive(task) })
}

// isTaskOf reports whether a task belongs to a replica of service. The service is nil if it has been removed.
func isTaskOf(task *object.Task, service *object.Service, replica object.Replica) bool {
	return service != nil && task.Name == replica.Service && volumebinding.ReplicaOf(service, task) == replica
}

func isActive(task *object.Task) bool { return task.Wanted() && !task.Ended() }

// Inventory lists the storage of all services.
func (v *View) Inventory() []volumebinding.Storage {
	all := volumebinding.Inventory(slices.Collect(maps.Values(v.Services))...)
	for i := range all {
		all[i] = all[i].AsOn(v.Nodes)
	}
	return all
}

// StorageOf returns what the services say of a volume. One that none mounts counts as plain.
func (v *View) StorageOf(name string) volumebinding.Storage {
	for _, storage := range v.Inventory() {
		if storage.Source == name && storage.Kind != volumebinding.PlainVolume {
			return storage
		}
	}
	return volumebinding.Storage{Source: name}
}
