package schedule

import (
	"maps"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// manyFailures of a replica on one host rank that host behind the others. A rejection counts as that many at once.
const manyFailures = 3

// HasFailedOften reports whether a task's predecessors have failed so often on a node that others should be tried.
func HasFailedOften(t *object.Task, node string) bool { return t.Failures[node] >= manyFailures }

// ShouldTryOtherHosts reports whether a task that has ended has failed so often on its host that others come first.
func ShouldTryOtherHosts(ended *object.Task) bool {
	return FailuresAfter(ended)[ended.Node] >= manyFailures
}

// HasNeverWorked reports whether a task's kept container awaits its restart after many runs, each of which has ended soon.
func HasNeverWorked(t *object.Task) bool {
	return t.Rules().KeepsContainer && t.AwaitsRestart() && t.Status.Run >= manyFailures && t.Life().ShortRunsInARow() == t.Status.Run
}

// FailuresAfter returns the Failures of the task that follows last. They are handed on from task to task, because a slot's
// history is too short to remember every host of a cluster.
func FailuresAfter(last *object.Task) map[string]int {
	weight, earlier := 1, last.Failures
	switch st, life := last.Status, last.Life(); {
	case st.State == swarm.TaskStateRejected, last.StopsFor == object.StopNeverWorked:
		weight = manyFailures
	case last.StopsFor == object.StopFailedToTakeOver:
	case st.State != swarm.TaskStateFailed:
		return nil
	case st.Renewal.Run > 0: // each of its containers counts
		weight = life.ErrorsInARow()
		if weight < life.ExitCount { // one of them has worked
			earlier = nil
		}
	case !st.Started.IsZero() && st.Time.Sub(st.Started) >= replica.ProvenRun:
		return nil
	}
	if weight == 0 {
		return nil
	}

	out := map[string]int{}
	maps.Copy(out, earlier)
	out[last.Node] += weight
	return out
}
