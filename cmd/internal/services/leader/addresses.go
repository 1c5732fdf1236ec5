package leader

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// Addresses manages the virtual IPs (VIPs) of services, and the fixed and kept IP addresses of their replicas.
type Addresses interface {
	// FreeServiceAddresses releases each virtual IP for which keep returns false.
	FreeServiceAddresses(ctx context.Context, keep func(networkID, serviceID string) bool) error
	// Keep returns the addresses that a replica keeps, by network ID. It chooses them the first time, preferring those that task has.
	Keep(ctx context.Context, replica object.Replica, task *object.Task) (map[string][]netip.Addr, error)
	// Reassign gives a task its own addresses, if a host that is down still holds them for a predecessor's container.
	Reassign(ctx context.Context, task *object.Task, isPredecessor func(containerID, containerName string) bool) error
}

// keepAddresses gives their replicas' kept addresses to the tasks that a plan assigns to hosts.
func (o *orchestrator) keepAddresses(ctx context.Context, plannedTasks []*object.Task, nodes []object.Node) error {
	for _, task := range plannedTasks {
		if !o.isAssignedNow(task) {
			continue
		}

		var err error
		task.Addresses, err = o.keptAddresses(ctx, task, nodes)
		switch {
		case errdefs.IsConflict(err), errdefs.IsUnavailable(err):
			return err
		case err != nil:
			// A full network must not hold up the other services. The task may still get an address from its host's reserve.
			o.log.Warn("cannot keep a replica's address", "service", task.Name, "err", err)
		}
	}
	return nil
}

// isAssignedNow reports whether the plan has just chosen the host of one of its tasks.
func (o *orchestrator) isAssignedNow(planned *object.Task) bool {
	stored := o.view.Tasks[planned.ID]
	return planned.Node != "" && (stored == nil || stored.Node == "")
}

// adoptAddresses lets the replicas that were started without kept addresses, as on a full network, keep those that they have.
func (o *orchestrator) adoptAddresses(ctx context.Context, nodes []object.Node) {
	maps.DeleteFunc(o.adopted, func(id string, _ bool) bool { return o.view.Tasks[id] == nil })
	for id, task := range o.view.Tasks {
		if len(task.Addresses) == 0 && len(task.Status.Networks) > 0 && task.Wanted() && !o.adopted[id] {
			_, err := o.keptAddresses(ctx, task, nodes)
			o.adopted[id] = err == nil
		}
	}
}

// keptAddresses returns nothing for a task that keeps no addresses.
func (o *orchestrator) keptAddresses(ctx context.Context, task *object.Task, nodes []object.Node) (map[string][]netip.Addr, error) {
	service := o.view.Services[task.Service]
	node, isMember := findNode(nodes, task.Node)
	if service == nil || !isMember || len(task.Spec.Networks) == 0 {
		return nil, nil
	}

	switch {
	case task.TakesNamesAddress:
		// A replica that has kept no addresses so far gets its last ones, which it may have announced to its peers.
		withLastAddresses := *task
		withLastAddresses.Status.Networks = o.lastAttachments(task)
		return o.cfg.Addresses.Keep(ctx, volumebinding.ReplicaOf(service, task), &withLastAddresses)
	case volumebinding.KeepsAddresses(service, task, node):
		return o.cfg.Addresses.Keep(ctx, volumebinding.ReplicaOf(service, task), task)
	}
	return nil, nil
}

// lastAttachments returns the addresses of the newest task of the same replica that has reported any.
func (o *orchestrator) lastAttachments(task *object.Task) []object.Attached {
	var last *object.Task
	for _, other := range o.view.Tasks {
		if other.SameReplica(task) && len(other.Status.Networks) > 0 && (last == nil || object.Older(last, other) < 0) {
			last = other
		}
	}
	if last == nil {
		return nil
	}
	return last.Status.Networks
}

// reassignAddresses moves fixed and kept addresses to the tasks that a plan allows to start, and to those whose start waits: the host
// that has the address may have been found dead since. The leader does this for the tasks' hosts, because only a manager may take an
// address from another host.
func (o *orchestrator) reassignAddresses(ctx context.Context, plannedTasks []*object.Task) error {
	var starting []*object.Task
	for _, task := range plannedTasks {
		// A gated task waits for the leader's permission to start.
		if stored := o.view.Tasks[task.ID]; stored != nil && stored.Gated && !task.Gated {
			starting = append(starting, task)
		}
	}
	for _, task := range o.view.Tasks {
		if task.Wanted() && task.State() == swarm.TaskStateStarting && task.Status.PID == 0 && task.Status.Err != "" {
			starting = append(starting, task)
		}
	}

	var errs []error
	for _, task := range starting {
		if !task.HasOwnAddresses() {
			continue
		}

		err := o.cfg.Addresses.Reassign(ctx, task, func(containerID, containerName string) bool {
			return o.isPredecessor(task, containerID, containerName)
		})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// isPredecessor reports whether task replaces the given container, and so may take the container's addresses.
func (o *orchestrator) isPredecessor(task *object.Task, containerID, containerName string) bool {
	for _, other := range o.view.Tasks {
		if containerID != "" && other.Status.Container == containerID {
			// The service may have had another name, so any task that is no longer meant to run counts too.
			return other.Name == task.Name || !other.Wanted()
		}
	}

	// The container's task may have been pruned from the task history. Then only its name shows that it was a replica.
	isNamedLikeTask := object.TaskOf(containerName) != ""
	return isNamedLikeTask || task.Called(containerName)
}

// attachment identifies a service's virtual IP on one network.
type attachment struct{ networkID, serviceID string }

// releaseUnusedVIPs releases a service's virtual IP on a network once the service has left the network, and the service's
// last task on that network has ended.
func (o *orchestrator) releaseUnusedVIPs(ctx context.Context) {
	previouslyUnused := o.unusedVIPs
	o.unusedVIPs = map[attachment]bool{}

	// Nearly every address is still its service's, so the tasks are read only if one is not.
	ofServices := sync.OnceValues(func() (map[attachment]bool, error) { return o.loadVIPsOfServices(ctx) })
	ofTasks := sync.OnceValues(func() (map[attachment]bool, error) { return o.loadVIPsOfTasks(ctx) })
	keep := func(networkID, serviceID string) bool {
		vip := attachment{networkID, serviceID}
		for _, load := range []func() (map[attachment]bool, error){ofServices, ofTasks} {
			if inUse, err := load(); err != nil || inUse[vip] { // after an error, the address may be in use
				return true
			}
		}
		if !previouslyUnused[vip] {
			// An address is allocated shortly before its service is stored, so it must be found unused twice in a row.
			o.unusedVIPs[vip] = true
			return true
		}
		return false
	}

	if err := o.cfg.Addresses.FreeServiceAddresses(ctx, keep); err != nil && ctx.Err() == nil {
		o.log.Warn("cannot release unused service addresses; will retry", "err", err)
	}
}

// loadVIPsOfServices returns the virtual IPs that services need.
func (o *orchestrator) loadVIPsOfServices(ctx context.Context) (map[attachment]bool, error) {
	services, err := o.serviceCache.Services(ctx, o.cfg.Store, store.ReadLocal)
	if err != nil {
		return nil, err
	}

	inUse := map[attachment]bool{}
	for _, service := range services {
		for _, vip := range neededVIPs(service) {
			inUse[attachment{vip.NetworkID, service.ID}] = true
		}
	}
	return inUse, nil
}

// loadVIPsOfTasks returns the virtual IPs of the tasks that have not ended.
func (o *orchestrator) loadVIPsOfTasks(ctx context.Context) (map[attachment]bool, error) {
	tasks, err := object.Tasks(ctx, o.cfg.Store, store.ReadLocal)
	if err != nil {
		return nil, err
	}

	inUse := map[attachment]bool{}
	for _, task := range tasks {
		if task.Ended() {
			continue
		}
		for _, vip := range task.Endpoint.VirtualIPs {
			inUse[attachment{vip.NetworkID, task.Service}] = true
		}
	}
	return inUse, nil
}

// neededVIPs returns the virtual IPs that a service must keep.
func neededVIPs(service *object.Service) []swarm.EndpointVirtualIP {
	isUpdating := service.Update != nil && service.Update.State == swarm.UpdateStateUpdating
	if isUpdating && service.PreviousEndpoint != nil {
		// If the update fails, the service rolls back to its previous addresses.
		return slices.Concat(service.Endpoint.VirtualIPs, service.PreviousEndpoint.VirtualIPs)
	}
	return service.Endpoint.VirtualIPs
}
