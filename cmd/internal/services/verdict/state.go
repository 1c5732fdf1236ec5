package verdict

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// ClusterState is the cluster at one moment, as the API shows it.
type ClusterState struct {
	Now      time.Time
	Nodes    []swarm.Node
	Services []api.Rollout
	// Tasks are the tasks of the services that the change concerns. Read them after Services, so that they include the task
	// that has caused a service's update to be paused or rolled back.
	Tasks []swarm.Task
	// ClosedPorts matter only for Target.NewPorts. Read them after Services: a host reports its ports before its replica is ready.
	ClosedPorts []api.ClosedPort
	// Witnesses are the IDs of the Nodes that only vote, and so open no ports.
	Witnesses []string
}

// findService returns the service with the given ID or name, or nil.
func (c ClusterState) findService(idOrName string) *api.Rollout {
	var named *api.Rollout
	for i := range c.Services {
		switch idOrName {
		case c.Services[i].Service.ID:
			return &c.Services[i]
		case c.Services[i].Service.Spec.Name:
			named = &c.Services[i]
		}
	}
	return named
}

// tasksOf returns a service's tasks, newest first.
func (c ClusterState) tasksOf(serviceID string) []swarm.Task {
	var tasks []swarm.Task
	for _, task := range c.Tasks {
		if task.ServiceID == serviceID {
			tasks = append(tasks, task)
		}
	}
	slices.SortStableFunc(tasks, func(a, b swarm.Task) int { return b.CreatedAt.Compare(a.CreatedAt) })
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
	return slices.ContainsFunc(c.Tasks, func(task swarm.Task) bool {
		state := c.nodeState(task.NodeID)
		return !api.TaskEnded(task) && state != "" && state != swarm.NodeStateReady
	})
}

// isWaiting reports whether a task has not started yet, and its error says what it waits for.
func isWaiting(task swarm.Task) bool {
	switch task.Status.State {
	case swarm.TaskStatePending, swarm.TaskStatePreparing, swarm.TaskStateStarting:
		return task.Status.Err != ""
	}
	return false
}

// parseEarlierTasks returns the number of exits by task ID.
func parseEarlierTasks(entries []string) map[string]int {
	exits := map[string]int{}
	for _, entry := range entries {
		id, text, _ := strings.Cut(entry, "/")
		count, _ := strconv.Atoi(text) // most entries have none
		exits[id] = max(exits[id], count)
	}
	return exits
}

// MayComplete reports whether a replica that exits with 0 has done its work. Otherwise that exit is a failure.
func MayComplete(spec swarm.ServiceSpec) bool {
	container := spec.TaskTemplate.ContainerSpec
	return api.IsJob(spec) || (container != nil && container.Labels[api.LabelMayComplete] == "true")
}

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
