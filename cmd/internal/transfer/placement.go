package transfer

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// Placement proposes to put volumes on a target host, and to restart there the replicas that are bound to them.
type Placement struct {
	Volumes []string
	// From is the ID of the node to which the replicas are bound now. That node may be down, may have left the cluster, or, for a
	// restore in place, may be the target.
	From   string
	Target object.Node

	// These options skip parts of the check, for obstacles that the user can remove only after the transfer.
	IgnoreConstraints  bool
	IgnorePlatform     bool // the architectures for which the image was built
	IgnoreDevices      bool // GPUs and other CDI devices
	IgnoreOtherVolumes bool // the volumes that the replicas mount besides Volumes

	// IgnoreStopped leaves out the replicas that are not meant to run, as in a service that is scaled to zero.
	IgnoreStopped bool
}

// CheckPlacement returns an error unless the scheduler would start the replicas on the target, once the volumes are there. The error
// is worded to follow "cannot move VOLUME to HOST: ". The view must have its tasks.
//
// The scheduler cannot see a host's files and sockets. Check those afterwards, with [CallPrepare].
func (v *View) CheckPlacement(p Placement) error {
	if !IsUp(p.Target) {
		return apierror.Unavailable("%s is down", p.Target.Name())
	}
	if !schedule.Available(p.Target) {
		return apierror.Conflict("its availability is %s: first run minictl node update --availability active %s",
			p.Target.Spec.Availability, p.Target.Name())
	}

	replicas := v.BoundReplicas(p.From, p.Volumes)
	future, target := v.stateAfter(p)
	bindings := volumebinding.New(future)
	// The replicas' present tasks stop before the new ones start, so their reservations and ports do not count.
	scheduler := schedule.New(future.Nodes, v.tasksExcept(replicas))
	if p.IgnoreStopped {
		replicas = slices.DeleteFunc(replicas, func(r object.Replica) bool { return !v.ShouldRun(r) })
	}

	placedServices := map[string]bool{}
	for _, replica := range v.withJoinedReplicas(replicas, target.ID) {
		service := v.Services[replica.Service]
		if service == nil {
			continue
		}
		if replica.Global != "" && p.From != target.ID {
			return apierror.Conflict("service %s is global, and has a volume of its own on each host: "+
				"copy the data with minictl volume export and import", replica.Service)
		}
		shouldRun := v.ShouldRun(replica)
		if placedServices[replica.Service] && !shouldRun {
			// The service was scaled down. This replica has kept its binding, but needs no room beside the others.
			continue
		}

		task := v.nextTask(service, replica)
		task.Spec.Placement = p.withoutIgnoredRules(task.Spec.Placement)
		if p.IgnoreDevices {
			task.Options.Devices = nil
		}
		if reason := scheduler.Fits(task, target.ID); reason != "" {
			return apierror.Conflict("%s could not start there (%s): %s", replica, reason, suggestRemedy(task, target))
		}

		if dir := v.directoryElsewhere(task, replica, target); dir != nil && shouldRun && !p.IgnoreOtherVolumes {
			return apierror.Conflict("%s also writes to %s on %s. Stop its service, put those files on %s, repeat this command, and run:\n"+
				"    minictl service bind %[1]s %[4]s", replica, dir.Volume, dir.Host, target.Name())
		}
		if !p.IgnoreOtherVolumes {
			const taskAge = math.MaxInt64 // for a young task, Where may put the decision off
			verdict := bindings.Where(service, task, taskAge)
			if verdict.Wait != "" {
				return apierror.Conflict("%s could not start there: %s", replica, verdict.Wait)
			}
			if verdict.Allow != nil && !verdict.Allow(target) {
				return apierror.Conflict("%s could not start there, because its other volumes are elsewhere: "+
					"see minictl service volumes", replica)
			}
		}

		if shouldRun {
			// The remaining replicas must fit beside this one.
			task.Node = target.ID
			scheduler.Take(task)
			placedServices[replica.Service] = true
		}
	}
	return nil
}

// directoryElsewhere returns a binding that ties a replica's task to a directory of another host than the target, or nil. The
// binding to a system path is no such tie, because it follows the replica's volumes.
func (v *View) directoryElsewhere(task *object.Task, replica object.Replica, target object.Node) *object.Binding {
	for _, b := range v.Directories {
		isElsewhere := b.Replica == replica && b.Node != target.ID && !volumebinding.IsToSystemPath(b)
		if isElsewhere && slices.Contains(volumebinding.Directories(task, v.Node(b.Node)), b.Volume) {
			return b
		}
	}
	return nil
}

// withoutIgnoredRules returns a copy of a service's placement rules without the parts that p ignores.
func (p Placement) withoutIgnoredRules(rules *swarm.Placement) *swarm.Placement {
	var remaining swarm.Placement
	if rules != nil {
		remaining = *rules
	}
	if p.IgnoreConstraints {
		remaining.Constraints = nil
	}
	if p.IgnorePlatform {
		remaining.Platforms = nil
	}
	return &remaining
}

// stateAfter returns the cluster's volumes and bindings, and the target node, as they would be after the transfer.
func (v *View) stateAfter(p Placement) (future volumebinding.State, target object.Node) {
	target = object.Node{Node: p.Target.Node, Identifies: true}
	for _, instance := range p.Target.Volumes {
		if !slices.Contains(p.Volumes, instance.Name) {
			target.Volumes = append(target.Volumes, instance)
		}
	}
	for _, name := range p.Volumes {
		target.Volumes = append(target.Volumes, volume.Instance{Name: name})
	}

	future.Nodes = []object.Node{target}
	for _, node := range v.Nodes {
		if node.ID != target.ID {
			future.Nodes = append(future.Nodes, object.Node{Node: node.Node, Volumes: node.Volumes, Identifies: true})
		}
	}

	for _, binding := range v.Bindings {
		if binding.Node == p.From && slices.Contains(p.Volumes, binding.Volume) {
			binding = &object.Binding{Replica: binding.Replica, Volume: binding.Volume, Created: binding.Created, Node: target.ID}
		}
		future.Bindings = append(future.Bindings, binding)
	}
	future.Services = slices.Collect(maps.Values(v.Services))
	return future, target
}

// tasksExcept returns the tasks that belong to none of the given replicas.
func (v *View) tasksExcept(replicas []object.Replica) []*object.Task {
	return slices.DeleteFunc(slices.Clone(v.Tasks), func(task *object.Task) bool {
		service := v.Services[task.Name]
		return service != nil && slices.Contains(replicas, volumebinding.ReplicaOf(service, task))
	})
}

// withJoinedReplicas adds the replicas that would have to follow the given ones to a node. A service that joins the container of
// another, as with compose's "network_mode: service:vpn", needs that container on its own host.
func (v *View) withJoinedReplicas(replicas []object.Replica, nodeID string) []object.Replica {
	// The list grows during the loop, because a joined service may join a third one.
	for i := 0; i < len(replicas); i++ {
		service := v.Services[replicas[i].Service]
		if service == nil {
			continue
		}

		for _, join := range service.Options.Joins {
			isOnNode := slices.ContainsFunc(v.Tasks, func(task *object.Task) bool {
				return task.Name == join.Service && task.Node == nodeID && task.Wanted()
			})
			isListed := slices.ContainsFunc(replicas, func(r object.Replica) bool { return r.Service == join.Service })
			if !isOnNode && !isListed {
				replicas = append(replicas, object.Replica{Service: join.Service, Slot: 1})
			}
		}
	}
	return replicas
}

// nextTask returns the task that the orchestrator would create to restart a replica.
func (v *View) nextTask(service *object.Service, replica object.Replica) *object.Task {
	next := volumebinding.Example(service, replica.Slot)
	next.ID = replica.String()
	next.For = replica.Global
	next.Endpoint = service.Endpoint
	next.Desired = swarm.TaskStateRunning
	for _, task := range v.Tasks {
		if isTaskOf(task, service, replica) && task.Wanted() {
			next.Remote = task.Remote
		}
	}
	return next
}

// suggestRemedy says what a user can do if the scheduler refuses a task on a node. The task's Placement must not be nil.
func suggestRemedy(task *object.Task, node object.Node) string {
	service := task.Name
	if schedule.Foreign(task.Spec.Placement, node) {
		return fmt.Sprintf("choose another host, or first give service %s an image that is also for the architecture of %s",
			service, node.Name())
	}

	unmet := UnmetConstraints(task.Spec.Placement, node)
	if len(unmet) == 0 {
		return fmt.Sprintf("choose another host, or compare minictl node ps %s with minictl service inspect --pretty %s",
			node.Name(), service)
	}

	remedy := fmt.Sprintf("the volume keeps the replica in place without its constraint: "+
		"minictl service update --constraint-rm '%s' %s", unmet[0], service)
	if stack := task.Labels[api.LabelStack]; stack != "" {
		remedy += fmt.Sprintf("\nThe next deploy of %s brings it back. If the files have it, change it there; "+
			"otherwise it is the stack's home: after the move, run minictl deploy --home %s", stack, node.Name())
	}
	return remedy
}

// UnmetConstraints returns the placement constraints that exclude a node. rules may be nil.
func UnmetConstraints(rules *swarm.Placement, node object.Node) []string {
	if rules == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(rules.Constraints), func(constraint string) bool {
		return schedule.Meets([]string{constraint}, node)
	})
}
