package verdict

import (
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// history is what a Tracker remembers of one service between evaluations. Clients carry it as JSON from one request to the next.
type history struct {
	// RecordedTasks holds the IDs of the failed tasks that have been recorded, so that none counts twice.
	RecordedTasks map[string]bool `json:",omitempty"`
	// FailureCounts counts the failures that were not excused, by replicaKey. Counting the stored tasks would not do, because
	// the cluster keeps only a few for each replica.
	FailureCounts map[string]int `json:",omitempty"`
	// LastFailure is the task that has failed last, whether excused or not.
	LastFailure *swarm.Task `json:",omitempty"`
	// LastUnstable is when a replica last failed, or could have failed unnoticed.
	LastUnstable time.Time `json:",omitzero"`

	// Each timer holds the time since which its condition has been true, and is zero while the condition is false.
	DaemonDownSince time.Time `json:",omitzero"` // the daemon on a replica's host is down
	HostDownSince   time.Time `json:",omitzero"` // a replica that cannot be restarted is on a host that is down
	StuckSince      time.Time `json:",omitzero"` // the service cannot get its missing replicas
	WaitingSince    time.Time `json:",omitzero"` // a task cannot start, for whatever reason
	RefusedSince    time.Time `json:",omitzero"` // a replica would be a second server
}

// hasCrashLoop reports whether any one replica has failed MaxFailures times.
func (h *history) hasCrashLoop() bool {
	for _, count := range h.FailureCounts {
		if count >= MaxFailures {
			return true
		}
	}
	return false
}

// recordFailures adds the tasks that have failed since the previous evaluation to the service's history.
func (e *evaluation) recordFailures(earlierTasks map[string]bool) {
	h := e.history
	if h.FailureCounts == nil {
		h.FailureCounts = map[string]int{}
	}

	// The set is built anew, so that it does not grow for as long as a replica keeps crashing.
	recorded := map[string]bool{}
	for _, task := range e.tasks {
		if earlierTasks[task.ID] || api.TaskFailure(task, MayComplete(e.service.Spec)) == "" {
			continue
		}
		recorded[task.ID] = true
		if h.RecordedTasks[task.ID] {
			continue
		}

		e.newFailures = append(e.newFailures, task)
		h.FailureCounts[replicaKey(e.service.Spec.Mode, task)]++
		h.LastUnstable = e.cluster.Now
		if h.LastFailure == nil || task.Status.Timestamp.After(h.LastFailure.Status.Timestamp) {
			h.LastFailure = &task
		}
	}
	h.RecordedTasks = recorded
}

// replicaKey identifies the replica that a task belongs to: by its host in a global service, and otherwise by its slot.
func replicaKey(mode swarm.ServiceMode, task swarm.Task) string {
	if mode.Global != nil || mode.GlobalJob != nil {
		return task.NodeID
	}
	return strconv.Itoa(task.Slot)
}

// updateTimers starts and resets the timers in the service's history.
func (e *evaluation) updateTimers() {
	h := e.history
	e.updateTimer(&h.StuckSince, e.isUnschedulable() || e.lacksTasks())
	e.updateTimer(&h.WaitingSince, e.waitReason() != "")
	e.updateTimer(&h.RefusedSince, e.replicas.Refusal != "")
	e.updateTimer(&h.HostDownSince, e.replicas.StopUnconfirmed)

	daemonDown := slices.ContainsFunc(e.tasks, func(task swarm.Task) bool {
		return !api.TaskEnded(task) && e.cluster.nodeState(task.NodeID) == swarm.NodeStateUnknown
	})
	e.updateTimer(&h.DaemonDownSince, daemonDown)
	if daemonDown && !e.hasTimedOut(h.DaemonDownSince) {
		// The replica may have failed with no daemon to report it. Give the daemon some time to come back.
		h.LastUnstable = e.cluster.Now
	}
}

func (e *evaluation) updateTimer(since *time.Time, condition bool) {
	if !condition {
		*since = time.Time{}
	} else if since.IsZero() {
		*since = e.cluster.Now
	}
}

// hasTimedOut reports whether a timer has been running for StuckTimeout.
func (e *evaluation) hasTimedOut(since time.Time) bool {
	return !since.IsZero() && e.cluster.Now.Sub(since) >= StuckTimeout
}
