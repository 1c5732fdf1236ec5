package checks

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// DataInventory is what the cluster knows about the location of data before a deploy. It is the input of CheckData,
// which refuses a deploy that would separate a service from its data.
type DataInventory struct {
	// Site is the host and the folder with the project's files. It may be known even after the stack was removed.
	Site api.StackSite
	// Services holds the current services of all stacks.
	Services []*object.Service
	// FormerServices holds the services of the stack's successful releases, newest release first, and then the services
	// that were recorded when the stack was last removed.
	FormerServices []api.ReleaseService
	// Nodes holds the hosts, each with the volumes that it reports.
	Nodes []object.Node
	// Bindings tie replicas to the hosts that have their volumes.
	Bindings []*object.Binding
	// LastHosts holds the IDs of the hosts on which the stack's replicas last ran, by service name.
	LastHosts map[string][]string
	// MovedVolumes holds the VOLUME paths that the plan's new images have moved, by service name.
	MovedVolumes map[string][]volumebinding.VolumeMove
}

// LastKnownService returns the named service as it is now, or else as it was last recorded, or nil.
func (inv DataInventory) LastKnownService(name string) *object.Service {
	if current := storage.ServiceNamed(inv.Services, name); current != nil {
		return current
	}
	for _, former := range inv.FormerServices {
		if former.Spec.Name == name {
			return planning.ServiceFromSpec(former.Spec)
		}
	}
	return nil
}

// bindingTable returns the table by which the scheduler would keep the given services with their volumes.
func (inv DataInventory) bindingTable(services []*object.Service) *volumebinding.Table {
	return volumebinding.New(volumebinding.State{Services: services, Nodes: inv.Nodes, Bindings: inv.Bindings})
}

// volumeInstance is a volume on one host. Volumes of the same name on different hosts have different data.
type volumeInstance struct {
	name string
	node *object.Node
	// boundService names the service that is bound to the volume. It is empty if this entry comes from the host's report.
	boundService string
}

// isMountedBy reports whether a replica of service would mount the volume if the replica ran on the volume's host.
func (v volumeInstance) isMountedBy(service *object.Service) bool {
	return volumebinding.Names(service, *v.node, v.name)
}

// volumeInstances returns the volumes that exist. A volume has one entry if its host reports it, and one for each binding.
func (inv DataInventory) volumeInstances() []volumeInstance {
	var instances []volumeInstance
	for i := range inv.Nodes {
		node := &inv.Nodes[i]
		for _, reported := range node.Volumes {
			if reported.MovedTo == "" {
				instances = append(instances, volumeInstance{name: reported.Name, node: node})
			}
		}

		for _, binding := range inv.Bindings {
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
func (inv DataInventory) mayExist(service *object.Service, s storage.Place) bool {
	if !s.IsPlainVolume() {
		// The cluster knows nothing about the contents of host directories, devices and file servers.
		return true
	}

	// The volume's name may be a template, so match it through a service that has only this mount.
	probe := planning.ServiceFromSpec(swarm.ServiceSpec{
		Annotations:  service.Spec.Annotations,
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: storage.MountTable{s.Mount}}},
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
