package stack

import (
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// A binding is the cluster's record that ties a replica to one host's volume. The replica is then "bound", and runs only
// on that host. A release is one numbered version of a stack's services.

// dataInventory is what the cluster knows about the location of data before a deploy. It is the input of checkData,
// which refuses a deploy that would separate a service from its data.
type dataInventory struct {
	// site is the host and the folder with the project's files. It may be known even after the stack was removed.
	site api.StackSite
	// services holds the current services of all stacks.
	services []*object.Service
	// formerServices holds the services of the stack's successful releases, newest release first, and then the services
	// that were recorded when the stack was last removed.
	formerServices []api.ReleaseService
	// nodes holds the hosts, each with the volumes that it reports.
	nodes []object.Node
	// bindings tie replicas to the hosts that have their volumes.
	bindings []*object.Binding
	// lastHosts holds the IDs of the hosts on which the stack's replicas last ran, by service name.
	lastHosts map[string][]string
	// movedVolumes holds the VOLUME paths that the plan's new images have moved, by service name.
	movedVolumes map[string][]volumebinding.VolumeMove
}

// loadDataInventory reads the inventory for one stack.
func (s *Stacks) loadDataInventory(ctx context.Context, state *clusterState, h *history) (dataInventory, error) {
	bindState, err := s.Services.Bindings().BindState(ctx, store.ReadLocal)
	if err != nil {
		return dataInventory{}, err
	}

	var former []api.ReleaseService
	for _, release := range slices.Backward(h.Releases) {
		if spec := h.specs[release.Number]; spec != nil && release.State == api.ReleaseDeployed {
			former = append(former, spec.Services...)
		}
	}
	for _, spec := range h.Left {
		former = append(former, api.ReleaseService{Spec: spec})
	}

	return dataInventory{
		site:           h.StackSite,
		services:       bindState.Services,
		formerServices: former,
		nodes:          bindState.Nodes,
		bindings:       bindState.Bindings,
		lastHosts:      state.lastHosts(),
	}, nil
}

// findMovedVolumes compares the images that a plan replaces with their successors.
func (s *Stacks) findMovedVolumes(ctx context.Context, inv dataInventory, p plan, req api.StackDeploy) map[string][]volumebinding.VolumeMove {
	moved := map[string][]volumebinding.VolumeMove{}
	for _, st := range p {
		name := st.Spec.Name
		was := inv.lastKnownService(name)
		if was != nil && st.Action != remove && !slices.Contains(req.UnknownImageServices, name) {
			moved[name] = s.Services.MovedVolumes(ctx, was, st.Spec, req.Auth[name])
		}
	}
	return moved
}

// lastHosts returns the IDs of the hosts on which the stack's replicas last had a container, by service name.
func (s *clusterState) lastHosts() map[string][]string {
	hosts := map[string][]string{}
	for _, service := range s.ownServices() {
		seenSlots := map[int]bool{}
		for _, task := range s.tasksOf(&service) {
			// A slot is a replica's number. The tasks of a global service have no slots, so all of them count.
			hasNewerTask := seenSlots[task.Slot] && !isGlobal(service.Spec)
			if task.Status.Container == "" || hasNewerTask {
				continue
			}
			seenSlots[task.Slot] = true
			hosts[service.Spec.Name] = append(hosts[service.Spec.Name], task.Node)
		}
	}
	return hosts
}

// lastKnownService returns the named service as it is now, or else as it was last recorded, or nil.
func (inv dataInventory) lastKnownService(name string) *object.Service {
	if current := serviceNamed(inv.services, name); current != nil {
		return current
	}
	for _, former := range inv.formerServices {
		if former.Spec.Name == name {
			return serviceFromSpec(former.Spec)
		}
	}
	return nil
}

// bindingTable returns the table by which the scheduler would keep the given services with their volumes.
func (inv dataInventory) bindingTable(services []*object.Service) *volumebinding.Table {
	return volumebinding.New(volumebinding.State{Services: services, Nodes: inv.nodes, Bindings: inv.bindings})
}

// volumeInstance is a volume on one host. Volumes of the same name on different hosts have different data.
type volumeInstance struct {
	name string
	node object.Node
	// boundService names the service that is bound to the volume. It is empty if this entry comes from the host's report.
	boundService string
}

// isMountedBy reports whether a replica of service would mount the volume if the replica ran on the volume's host.
func (v volumeInstance) isMountedBy(service *object.Service) bool {
	return volumebinding.Names(service, v.node, v.name)
}

// volumeInstances returns the volumes that exist. A volume has one entry if its host reports it, and one for each binding.
func (inv dataInventory) volumeInstances() []volumeInstance {
	var instances []volumeInstance
	for _, node := range inv.nodes {
		for _, reported := range node.Volumes {
			if reported.MovedTo == "" {
				instances = append(instances, volumeInstance{name: reported.Name, node: node})
			}
		}

		for _, binding := range inv.bindings {
			// A binding gets the volume's ID once the host has reported the volume. Until a host's first report, any may exist.
			wasCreated := binding.ID != "" || !node.Identifies
			wasRemoved := binding.RemovedFrom != ""
			if binding.Node == node.ID && !binding.IsDirectory() && wasCreated && !wasRemoved {
				instances = append(instances, volumeInstance{name: binding.Volume, node: node, boundService: binding.Service})
			}
		}
	}
	return instances
}

// mayExist reports whether some storage of a service may already exist on a host.
func (inv dataInventory) mayExist(service *object.Service, s storage) bool {
	if !s.isPlainVolume() {
		// The cluster knows nothing about the contents of host directories, devices and file servers.
		return true
	}

	// The volume's name may be a template, so match it through a service that has only this mount.
	probe := serviceFromSpec(swarm.ServiceSpec{
		Annotations:  service.Spec.Annotations,
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: mountTable{s.Mount}}},
	})
	return slices.ContainsFunc(inv.volumeInstances(), func(instance volumeInstance) bool { return instance.isMountedBy(probe) })
}

// withSeededVolumes returns a copy of nodes with the volumes that the client is going to create and fill before the
// rollout. seeds maps the name of each such volume to the name of its host.
func withSeededVolumes(nodes []object.Node, seeds map[string]string) []object.Node {
	nodes = slices.Clone(nodes)
	for i, node := range nodes {
		for volumeName, hostName := range seeds {
			_, exists := node.Volume(volumeName)
			if hostName == node.Name() && !exists {
				nodes[i].Volumes = append(slices.Clip(nodes[i].Volumes), volume.Instance{Name: volumeName})
			}
		}
	}
	return nodes
}

// withVolumesAvailable returns a copy of nodes in which all imports and restores have ended, and all disks are mounted.
func withVolumesAvailable(nodes []object.Node) []object.Node {
	nodes = slices.Clone(nodes)
	for i := range nodes {
		volumes := slices.Clone(nodes[i].Volumes)
		for j := range volumes {
			volumes[j].Importing = false
			volumes[j].Restoring = false
			volumes[j].Converting = false
			volumes[j].Unmounted = false
		}
		nodes[i].Volumes = volumes
	}
	return nodes
}
