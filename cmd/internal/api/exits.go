package api

import (
	"encoding/json"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// LabelExits on a task holds its TaskExits as JSON. Docker's tasks have no field for them, because a Swarm task ends with its
// container's first exit. The label is for clients, and the daemon reads the task's stored runs instead.
const LabelExits = "io.minictl.exits"

// TaskExits tells of the exits that nobody has asked for, if a task keeps its container through them, as a compose service's does.
type TaskExits struct {
	Count int
	// The other fields describe the last exit.
	Time time.Time `json:",omitzero"`
	Code int       `json:",omitempty"`
	Err  string    `json:",omitempty"` // as a task's Status.Err; empty if the program has completed
	// OutOfMemory is set if the kernel has killed the program.
	OutOfMemory bool `json:",omitempty"`
	// Removed is set if the container is gone. The task may have got another.
	Removed bool `json:",omitempty"`
}

// Label returns the value of LabelExits.
func (e TaskExits) Label() string {
	text, _ := json.Marshal(e) // only a time beyond the year 9999 fails
	return string(text)
}

// ExitsOf returns the exits of a task, which are zero for most.
func ExitsOf(task swarm.Task) (exits TaskExits) {
	if err := json.Unmarshal([]byte(task.Labels[LabelExits]), &exits); err != nil {
		return TaskExits{}
	}
	return exits
}

// TaskFailsHealthCheck begins the error of a task whose container runs on although it is unhealthy, or was so when it was stopped.
const TaskFailsHealthCheck = "its health check fails"

// AtLastExit returns a task that keeps its container as it would be if it had ended with its last exit.
func AtLastExit(task swarm.Task) swarm.Task {
	exits := ExitsOf(task)
	task.Status.State = swarm.TaskStateFailed
	if exits.Err == "" {
		task.Status.State = swarm.TaskStateComplete
	}
	task.Status.Err = exits.Err
	task.Status.Timestamp = exits.Time
	if container := task.Status.ContainerStatus; container != nil {
		task.Status.ContainerStatus = &swarm.ContainerStatus{ContainerID: container.ContainerID, ExitCode: exits.Code}
	}
	return task
}
