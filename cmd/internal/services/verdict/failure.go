package verdict

import (
	"cmp"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// Failure is a task whose log may explain a verdict.
type Failure struct {
	Task, Node string // a DockerID, and the ID of the task's host
	// Run is the run that has failed. It has no Cause if the task runs on, as when it breaks a route.
	Run replica.Run `json:",omitzero"`
}

// FailureAt returns a Failure of a task, without a Run.
func FailureAt(task *object.Task) *Failure { return &Failure{Task: task.DockerID(), Node: task.Host()} }

// Reason says to a user why the run has failed.
func (f Failure) Reason() string {
	if f.Run.Cause == replica.Completed {
		return "its program exited with code 0"
	}
	return cmp.Or(api.PlainTaskError(f.Run.Err()), string(f.Run.TaskState()))
}

// CountExits takes the tasks from before a change, and returns its Change.EarlierExits.
func CountExits(tasks []*object.Task) api.ExitCounts {
	counts := api.ExitCounts{}
	for _, task := range tasks {
		life := task.Life()
		hasEndedUnhealthy := task.Ended() && !life.UnhealthySince.IsZero()
		if life.ExitCount > 0 || hasEndedUnhealthy {
			counts[task.ID] = life.ExitCount
		}
	}
	return counts
}
