package schedule

import (
	"maps"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	// manyFailures of a replica on one host rank that host behind the others. A rejection counts as that many at once.
	manyFailures = 3
	// provenAfter is how long a task must run for the failures before it to be forgotten.
	provenAfter = 5 * time.Minute
)

// HasFailedOften reports whether a task's predecessors have failed so often on a node that others should be tried.
func HasFailedOften(t *object.Task, node string) bool { return t.Failures[node] >= manyFailures }

// HasNeverWorked reports whether a task's container awaits its restart after many runs, each of which has ended soon.
func HasNeverWorked(t *object.Task) bool {
	return t.AwaitsRestart() && t.Status.Run >= manyFailures && t.Life().ShortRunsInARow() == t.Status.Run
}

// FailuresAfter returns the Failures of the task that follows last. They are handed on from task to task, because a slot's
// history is too short to remember every host of a cluster.
func FailuresAfter(last *object.Task) map[string]int {
	weight := 1
	switch st := last.Status; {
	case st.State == swarm.TaskStateRejected, last.StopsFor == object.StopNeverWorked:
		weight = manyFailures
	case last.StopsFor == object.StopFailedToTakeOver:
	case st.State != swarm.TaskStateFailed, !st.Started.IsZero() && st.Time.Sub(st.Started) >= provenAfter:
		return nil
	}

	out := map[string]int{}
	maps.Copy(out, last.Failures)
	out[last.Node] += weight
	return out
}
