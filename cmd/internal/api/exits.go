package api

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// LabelExits on a task holds its TaskExits as JSON. Docker's tasks have no field for them, because a Swarm task ends with its
// container's first exit.
const LabelExits = "io.minictl.exits"

// TaskExits tells of the exits that nobody has asked for, if a task keeps its container through them, as a compose service's does.
type TaskExits struct {
	Count int
	// The other fields describe the last exit.
	Time time.Time `json:",omitzero"`
	Code int       `json:",omitempty"`
	Err  string    `json:",omitempty"` // as a task's Status.Err; empty if the program has completed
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

// FailsHealthCheck reports whether a task's error says that.
func FailsHealthCheck(taskError string) bool {
	return strings.HasPrefix(taskError, TaskFailsHealthCheck)
}
