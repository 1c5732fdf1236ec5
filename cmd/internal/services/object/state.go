package object

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// CompareByCreation orders services as they were created. The clocks decide only between those that have the same serial.
func CompareByCreation(a, b *Service) int {
	return cmp.Or(cmp.Compare(a.Serial, b.Serial), a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
}

// states lists the task states in life cycle order.
var states = []swarm.TaskState{
	swarm.TaskStateNew, swarm.TaskStatePending, swarm.TaskStateAssigned, swarm.TaskStateAccepted, swarm.TaskStatePreparing,
	swarm.TaskStateReady, swarm.TaskStateStarting, swarm.TaskStateRunning, swarm.TaskStateComplete, swarm.TaskStateShutdown,
	swarm.TaskStateFailed, swarm.TaskStateRejected, swarm.TaskStateRemove, swarm.TaskStateOrphaned,
}

// Rank returns a state's position in the life cycle, or -1 if it is unknown. Within a run, a task's rank never decreases.
func Rank(s swarm.TaskState) int { return slices.Index(states, s) }

// State returns the state that the task's host reported, or before that the state implied by its assignment.
func (t *Task) State() swarm.TaskState {
	switch {
	case t.Lost && !api.IsFinalState(t.Status.State):
		return swarm.TaskStateOrphaned
	case t.Status.State != "":
		return t.Status.State
	case t.Node == "":
		return swarm.TaskStatePending
	}
	return swarm.TaskStateAssigned
}

// Ended reports whether the task is in a terminal state.
func (t *Task) Ended() bool { return api.IsFinalState(t.State()) }

// Host returns the node that the task is assigned or pinned to: docker's NodeID.
func (t *Task) Host() string { return cmp.Or(t.Node, t.For) }

// Place returns the task's slot number, or its host for a global service.
func (t *Task) Place() string {
	if t.Slot > 0 {
		return strconv.Itoa(t.Slot)
	}
	return t.Host()
}

// ContainerName returns web.1.TASK, or web.NODE.TASK for a global service. TASK is the DockerID.
func (t *Task) ContainerName() string { return t.Name + "." + t.Place() + "." + t.DockerID() }

// Called reports whether the task's container goes by a name: its ContainerName, or the one that its service has chosen.
func (t *Task) Called(name string) bool {
	return name == t.ContainerName() || name != "" && name == t.Options.Name
}

// TaskOf returns the DockerID in a ContainerName, or "" for a name of another form.
func TaskOf(containerName string) string {
	if parts := strings.Split(containerName, "."); len(parts) == 3 && len(parts[2]) == idLength {
		return parts[2]
	}
	return ""
}

// PlaceOf returns the Place of the task whose container has that name. Only a single replica can have a name of another form.
func PlaceOf(containerName string) string {
	if TaskOf(containerName) == "" {
		return "1"
	}
	return strings.Split(containerName, ".")[1]
}

// SameReplica reports whether two tasks belong to one replica, and in a job to one run.
func (t *Task) SameReplica(other *Task) bool {
	if t.Service != other.Service || t.Slot != other.Slot {
		return false
	}
	sameRun := t.Iteration == nil || other.Iteration == nil || *t.Iteration == *other.Iteration
	return sameRun && t.Place() == other.Place()
}

// Older orders tasks by creation time.
func Older(a, b *Task) int { return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID)) }

// Wanted reports whether the task is meant to run, or to have run to its end.
func (t *Task) Wanted() bool {
	return Rank(t.Desired) <= Rank(swarm.TaskStateRunning) || t.Desired == swarm.TaskStateComplete
}

// Unreplaced reports whether the task has ended by itself, and the leader has yet to decide on a successor.
func (t *Task) Unreplaced() bool {
	return t.Ended() && t.Wanted() && t.Desired != swarm.TaskStateComplete
}
