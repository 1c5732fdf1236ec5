package verdict

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// ClusterState is the cluster at one moment.
type ClusterState struct {
	Now      time.Time
	Nodes    []swarm.Node
	Services []Service
	// Tasks are the tasks of the services that the change concerns. Read them after Services, so that they include the task
	// that has caused a service's update to be paused or rolled back.
	Tasks []*object.Task
	// ClosedPorts matter only for Target.NewPorts. Read them after Services: a host reports its ports before its replica is ready.
	ClosedPorts []api.ClosedPort
	// Witnesses are the IDs of the Nodes that only vote, and so open no ports.
	Witnesses []string
}

// Service is a stored service, with the count of the replicas that have its present spec.
type Service struct {
	*object.Service
	Replicas api.ReplicaCount
}

// findService returns the service with the given ID or name, or nil.
func (c ClusterState) findService(idOrName string) (named *Service) {
	for i, service := range c.Services {
		switch idOrName {
		case service.ID:
			return &c.Services[i]
		case service.Spec.Name:
			named = &c.Services[i]
		}
	}
	return named
}

// tasksOf returns a service's tasks, newest first.
func (c ClusterState) tasksOf(serviceID string) []*object.Task {
	tasks := xslices.Filter(c.Tasks, func(task *object.Task) bool { return task.Service == serviceID })
	slices.SortFunc(tasks, func(a, b *object.Task) int { return object.Older(b, a) })
	return tasks
}

// nodeState returns a node's state, or "" if there is no such node. A host that is up without its daemon is "unknown".
func (c ClusterState) nodeState(id string) swarm.NodeState {
	for _, node := range c.Nodes {
		if node.ID == id {
			return node.Status.State
		}
	}
	return ""
}

// hasUnreachableTask reports whether some task may still run on a host that is down, or whose daemon is down.
func (c ClusterState) hasUnreachableTask() bool {
	return slices.ContainsFunc(c.Tasks, func(task *object.Task) bool {
		state := c.nodeState(task.Host())
		return !task.Ended() && state != "" && state != swarm.NodeStateReady
	})
}

// WaitReason returns the reason why a task that has not started yet cannot start, or "".
func WaitReason(task *object.Task) string { return cmp.Or(task.Status.Err, task.Waiting) }

func updateState(update *swarm.UpdateStatus) swarm.UpdateState {
	if update == nil {
		return ""
	}
	return update.State
}

// IsUpdating reports whether an update or its rollback is in progress. The status may be nil.
func IsUpdating(update *swarm.UpdateStatus) bool {
	state := updateState(update)
	return state == swarm.UpdateStateUpdating || state == swarm.UpdateStateRollbackStarted
}

// IsPaused reports whether an update or its rollback is paused. The status may be nil.
func IsPaused(update *swarm.UpdateStatus) bool {
	state := updateState(update)
	return state == swarm.UpdateStatePaused || state == swarm.UpdateStateRollbackPaused
}

// IsRolledBack reports whether the rollback of an update has begun, however far it has come. The status may be nil.
func IsRolledBack(update *swarm.UpdateStatus) bool {
	switch updateState(update) {
	case swarm.UpdateStateRollbackStarted, swarm.UpdateStateRollbackPaused, swarm.UpdateStateRollbackCompleted:
		return true
	}
	return false
}

// wasAbortedEarlier reports whether both statuses describe the same update, and the earlier status shows it as paused or rolled
// back already. A service keeps such a status until its next update, also when it is stopped and started.
func wasAbortedEarlier(current, earlier *swarm.UpdateStatus) bool {
	if !IsPaused(earlier) && !IsRolledBack(earlier) {
		return false
	}
	if current.StartedAt == nil || earlier.StartedAt == nil {
		return current.State == earlier.State
	}
	return current.StartedAt.Equal(*earlier.StartedAt)
}
