package checks

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/container"
)

// Most data is on one host, so a service can lose its data without any change to its mounts: by running on another host.
// The checks in this file predict where the scheduler could place a service's replicas after a deploy, and compare those
// hosts with the hosts that have the data. A mismatch is a storage switch, which needs the flag --switch-storage.

// maxReplicasChecked bounds the work for one service. Further replicas are assumed to be placed like the last one checked.
const maxReplicasChecked = 100

// checkVolumeAccess reports a service that could not run on the hosts that have its volumes. It returns the names of the
// service's volumes that the deploy would create.
func (c *dataCheck) checkVolumeAccess(service *object.Service, bindings *volumebinding.Table) (newVolumes []string) {
	hosts, blockedReason := c.eligibleHosts(service, bindings)
	if blockedReason != "" {
		c.reportUnschedulable(service, blockedReason)
	}

	allInstances := c.volumeInstances()
	for _, name := range plainVolumeNames(service, bindings, hosts) {
		instances := xslices.Filter(allInstances, func(instance volumeInstance) bool { return instance.name == name })
		isReachable := slices.ContainsFunc(instances, func(instance volumeInstance) bool {
			return containsHost(hosts, instance.node.ID)
		})

		switch {
		case !isReachable:
			newVolumes = append(newVolumes, name)
			c.emptyVolumes = append(c.emptyVolumes, name)
			c.reportUnreachableVolume(service, hosts, name, instances)
		case c.request.Seeds[name] != "":
			// The client is going to create and fill this volume, so the volume is new but not empty.
			newVolumes = append(newVolumes, name)
		}
	}
	return newVolumes
}

// reportUnreachableVolume reports the instances of the named volume, if there are any. All of them are on other hosts
// than the eligible ones, on which the service can run.
func (c *dataCheck) reportUnreachableVolume(service *object.Service, eligible []object.Node, name string, instances []volumeInstance) {
	var boundHosts, reportingHosts []object.Node
	for _, instance := range instances {
		if instance.boundService != "" {
			boundHosts = append(boundHosts, *instance.node)
		} else {
			reportingHosts = append(reportingHosts, *instance.node)
		}
	}

	isDisposable := volumebinding.HasDisposableData(&service.Spec)
	switch {
	case len(boundHosts) > 0 && !isDisposable:
		c.addSwitch(mountOf(service.Spec, name), "%s would get an empty volume %s on %s, and the data is on %s",
			service.Spec.Name, name, hostNames(eligible), hostNames(boundHosts))
	case len(reportingHosts) > 0:
		// This is only a note, because a worker must not be able to stop a deploy by reporting a volume.
		c.addNote("volume %s on %s is not used: %s cannot run there", name, hostNames(reportingHosts), service.Spec.Name)
	}
}

// reportUnschedulable reports a service that would wait for its volumes after the deploy, instead of starting.
func (c *dataCheck) reportUnschedulable(service *object.Service, reason string) {
	const message = "%s could not start: %s"
	reason = strings.ReplaceAll(reason, "`", "")

	current := storage.ServiceNamed(c.Services, service.Spec.Name)
	if current == nil {
		// Let the user override this: a new service may have to exist before it can be bound to a host.
		c.addSwitch(api.MountAt(service.Spec, ""), message, service.Spec.Name, reason)
		return
	}

	// If the service is already waiting, the deploy makes nothing worse.
	if _, currentReason := c.eligibleHosts(current, c.bindingTable(c.Services)); currentReason == "" {
		c.addRefusal(message, service.Spec.Name, reason)
	}
}

// checkAbandonedDirectories reports each directory that a replica has written to, on a host that its new constraints exclude.
func (c *dataCheck) checkAbandonedDirectories(p planning.Plan, bindings *volumebinding.Table) {
	for _, st := range p {
		if st.IsUnchanged() || st.Action == api.ActionRemove {
			continue
		}

		service := storage.ServiceNamed(c.plannedServices, st.Spec.Name)
		allowed := xslices.Filter(c.Nodes, func(node object.Node) bool { return schedule.Allows(service, node) })
		was := storage.ServiceNamed(c.Services, st.Spec.Name)
		if st.Action == api.ActionReplace {
			was = nil // the step creates the service anew
		}
		for _, binding := range bindings.Abandoned(was, service) {
			c.abandoned = append(c.abandoned, binding)
			if !volumebinding.HasDisposableData(&service.Spec) {
				c.addSwitch(mountOf(st.Spec, binding.Volume), "%s has its data in %s on %s, and would run with the files of %s",
					st.Spec.Name, binding.Volume, binding.Host, cmp.Or(strings.ReplaceAll(hostNames(allowed), ",", " or"), "another host"))
			}
		}
	}
}

// plannedBindingTable returns the table by which the scheduler would place the replicas after the plan.
func (c *dataCheck) plannedBindingTable() *volumebinding.Table {
	after := c.DataInventory
	after.Bindings = xslices.Filter(c.Bindings, func(binding *object.Binding) bool {
		return !slices.ContainsFunc(c.abandoned, func(ended *object.Binding) bool { return ended.Key() == binding.Key() })
	})
	return after.bindingTable(c.plannedServices)
}

// checkHostChanges reports each path at which a service keeps its mount, but would see the files of another host, or of
// several hosts.
func (c *dataCheck) checkHostChanges(oldService, newService *object.Service, oldBindings, newBindings *volumebinding.Table) {
	oldHosts, _ := c.eligibleHosts(oldService, oldBindings)
	newHosts, _ := c.eligibleHosts(newService, newBindings)
	if len(oldHosts) == 0 || len(newHosts) == 0 {
		return
	}

	// The data is where the replicas last ran. If that is not known, the data may be on any host that was eligible.
	dataHosts := oldHosts
	if ids := c.LastHosts[oldService.Spec.Name]; len(ids) > 0 {
		dataHosts = xslices.Filter(oldHosts, func(node object.Node) bool { return slices.Contains(ids, node.ID) })
	}

	losesDataHost := !containsAllHosts(newHosts, dataHosts)
	gainsHost := !containsAllHosts(oldHosts, newHosts)
	wasMultiHost := !volumebinding.Single(&oldService.Spec) && len(oldHosts) > 1
	isMultiHost := !volumebinding.Single(&newService.Spec) && len(newHosts) > 1

	oldMounts := storage.MountsOf(oldService, c.Services)
	newMounts := storage.MountsOf(newService, c.plannedServices)
	for _, target := range storage.MountTargets(oldMounts) {
		oldStorage := oldMounts.PlaceOf(target)
		newStorage := newMounts.PlaceOf(target)
		keepsLocalMount := oldStorage.IsHostLocal() && oldStorage.HasSameFiles(newStorage)
		if !keepsLocalMount || !c.hasData(oldService, oldStorage) {
			continue
		}

		splitsData := isMultiHost && !wasMultiHost
		if newStorage.IsAnonymous() {
			// Each replica has its own anonymous volume anyway. But a global service names those volumes by host, and a
			// replicated service by replica number.
			splitsData = planning.IsGlobal(newService.Spec) != planning.IsGlobal(oldService.Spec)
		}

		// Nothing keeps a replica with a directory that it only reads, so one more eligible host is enough for the replica to move.
		leavesData := losesDataHost || (gainsHost && !wasMultiHost)
		if oldStorage.IsVolume() && newStorage.IsVolume() {
			// Bindings keep replicas with their volumes, except for the replicas of a global service.
			leavesData = losesDataHost && planning.IsGlobal(oldService.Spec)
		}

		isReported := slices.ContainsFunc(c.abandoned, func(binding *object.Binding) bool {
			return binding.Service == newService.Spec.Name && binding.Volume == path.Clean(oldStorage.Source)
		})

		m := api.MountAt(newService.Spec, target)
		subject := fmt.Sprintf("%s has its data at %s in %s on %s", newService.Spec.Name, target, oldStorage, hostNames(dataHosts))
		switch {
		case splitsData:
			c.addSwitch(m, "%s, and its replicas would each have their own, on %s", subject, hostNames(newHosts))
		case leavesData && !isReported:
			c.addSwitch(m, "%s, and would run with the files of %s", subject, strings.ReplaceAll(hostNames(newHosts), ",", " or"))
		}
	}
}

// eligibleHosts returns the hosts on which a service's replicas could run, given its placement and its volumes. If a
// replica would have to wait for its volumes, eligibleHosts returns no hosts, and the reason.
func (c *dataCheck) eligibleHosts(service *object.Service, bindings *volumebinding.Table) (hosts []object.Node, blockedReason string) {
	allowed := xslices.Filter(c.Nodes, func(node object.Node) bool { return schedule.Allows(service, node) })
	if planning.IsGlobal(service.Spec) {
		return allowed, ""
	}

	// Ask about a task that has already waited for long, to get the lasting answer.
	const taskAge = time.Hour
	for _, task := range exampleTasks(service, bindings) {
		verdict := bindings.Where(service, task, taskAge)
		if verdict.Wait != "" {
			return nil, verdict.Wait
		}

		candidates := allowed
		if verdict.Allow != nil {
			candidates = xslices.Filter(allowed, verdict.Allow)
		}
		if len(candidates) == 0 {
			return nil, verdict.Explain(func(nodeID string) string { return c.exclusionReason(service, nodeID) })
		}

		for _, node := range candidates {
			if !containsHost(hosts, node.ID) {
				hosts = append(hosts, node)
			}
		}
	}
	return hosts, ""
}

// exclusionReason says why a service cannot run on the host that has its volume.
func (c *dataCheck) exclusionReason(service *object.Service, nodeID string) string {
	lacksDevices := slices.ContainsFunc(c.Nodes, func(node object.Node) bool {
		return node.ID == nodeID && !node.HasDevices(service.Options.Devices)
	})
	if lacksDevices {
		return "that host lacks " + container.DescribeDevices(service.Options.Devices)
	}

	constraints := cmp.Or(service.Spec.TaskTemplate.Placement, &swarm.Placement{}).Constraints
	meetsConstraints := slices.ContainsFunc(c.Nodes, func(node object.Node) bool {
		return node.ID == nodeID && schedule.Meets(constraints, node)
	})
	if meetsConstraints {
		// The only other part of a placement that excludes hosts is the list of platforms.
		return "its image is not for that host's architecture, as one would be that is built there"
	}

	// The client adds this constraint to keep a service on the stack's home, the host with the project's files.
	if slices.Equal(constraints, volumebinding.PinTo(c.newSite.Home)) {
		return "the service belongs on " + c.newSite.Home + ", the stack's home, which --home changes"
	}
	return "the service has the constraints " + strings.Join(constraints, ", ")
}

// exampleTasks returns a hypothetical task for each replica of a service. It returns one task for a service that is scaled
// to zero, and one task that stands for all hosts for a global service.
func exampleTasks(service *object.Service, bindings *volumebinding.Table) []*object.Task {
	count := 1
	if !volumebinding.Single(&service.Spec) && !planning.IsGlobal(service.Spec) {
		count = max(1, min(planning.ReplicasOf(service.Spec), maxReplicasChecked))
	}

	// As in scaling, the slots that have data come first, and then the lowest free slots.
	slots := slices.Clone(bindings.Slots(service))
	for slot := 1; len(slots) < count; slot++ {
		if !slices.Contains(slots, slot) {
			slots = append(slots, slot)
		}
	}

	var tasks []*object.Task
	for _, slot := range slots[:count] {
		tasks = append(tasks, volumebinding.Example(service, slot))
	}
	return tasks
}

// plainVolumeNames returns the names of the volumes that a service's replicas would have in the data roots of the hosts.
func plainVolumeNames(service *object.Service, bindings *volumebinding.Table, hosts []object.Node) []string {
	var names []string
	for _, task := range exampleTasks(service, bindings) {
		// Leave out the volumes with driver options, which have their files elsewhere.
		containerSpec := *task.Spec.ContainerSpec
		containerSpec.Mounts = xslices.Filter(containerSpec.Mounts, func(m mount.Mount) bool {
			return len(storage.Place{Mount: m}.DriverOptions()) == 0
		})
		task.Spec.ContainerSpec = &containerSpec

		// A volume's name can be a template, which depends on the task and on the host.
		for _, node := range hosts {
			if planning.IsGlobal(service.Spec) {
				task.Slot = 0
				task.For = node.ID
			}
			names = append(names, volumebinding.Local(task, node)...)
		}
	}
	return xslices.SortedUnique(names)
}

func containsHost(hosts []object.Node, id string) bool {
	return slices.ContainsFunc(hosts, func(node object.Node) bool { return node.ID == id })
}

func containsAllHosts(hosts, subset []object.Node) bool {
	for _, node := range subset {
		if !containsHost(hosts, node.ID) {
			return false
		}
	}
	return true
}

// hostNames returns the hosts' distinct names, sorted and separated by commas.
func hostNames(hosts []object.Node) string {
	var names []string
	for _, node := range hosts {
		names = append(names, node.Name())
	}
	return strings.Join(xslices.SortedUnique(names), ", ")
}
