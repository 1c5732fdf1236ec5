package verdict

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// Failure is a task whose log may explain a verdict.
type Failure struct {
	Task, Node string // IDs
	// Run is the run that has failed. It has no Cause if the task runs on, as when it breaks a route.
	Run replica.Run `json:",omitzero"`
}

// FailureAt returns a Failure of a task, without a Run.
func FailureAt(task *object.Task) *Failure { return &Failure{Task: task.ID, Node: task.Host()} }

// Reason says to a user why the run has failed.
func (f Failure) Reason() string {
	if f.Run.Cause == replica.Completed {
		return "its program exited with code 0"
	}
	return cmp.Or(api.PlainTaskError(f.Run.Err()), string(f.Run.TaskState()))
}

// EarlierTasks takes the tasks from before a change, and returns the entries of Change.EarlierTasks.
func EarlierTasks(tasks []*object.Task) (entries []string) {
	for _, task := range tasks {
		life := task.Life()
		hasEndedUnhealthy := task.Ended() && !life.UnhealthySince.IsZero()
		if life.ExitCount > 0 || hasEndedUnhealthy {
			entries = append(entries, api.EarlierTask(task.ID, task.Status.ExitCount))
		}
	}
	return entries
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
