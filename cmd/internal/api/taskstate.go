package api

import (
	"github.com/moby/moby/api/types/swarm"
)

// TaskEnded reports whether a task is in a final state.
func TaskEnded(task swarm.Task) bool { return IsFinalState(task.Status.State) }

// IsFinalState reports whether a task in this state never runs again.
func IsFinalState(state swarm.TaskState) bool {
	switch state {
	case swarm.TaskStateComplete, swarm.TaskStateShutdown, swarm.TaskStateFailed,
		swarm.TaskStateRejected, swarm.TaskStateRemove, swarm.TaskStateOrphaned:
		return true
	}
	return false
}

// TaskWanted reports whether a task is meant to go on: the leader has not told it to stop.
func TaskWanted(task swarm.Task) bool {
	return task.DesiredState != swarm.TaskStateShutdown && task.DesiredState != swarm.TaskStateRemove
}

// TaskServes reports whether a task is ready, and is meant to go on.
func TaskServes(task swarm.Task) bool {
	return task.Status.State == swarm.TaskStateRunning && TaskWanted(task)
}

// TaskHasProcess reports whether a task's container runs, whether or not it is ready.
func TaskHasProcess(task swarm.Task) bool {
	isStarted := task.Status.State == swarm.TaskStateStarting || task.Status.State == swarm.TaskStateRunning
	return isStarted && task.Status.ContainerStatus != nil
}
