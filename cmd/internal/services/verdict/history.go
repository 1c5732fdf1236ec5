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
	// RecordedExits does the same for the tasks that keep their container: it holds their api.TaskExits.Count.
	RecordedExits map[string]int `json:",omitempty"`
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
	UnhealthySince  time.Time `json:",omitzero"` // a replica fails its health check, and no other service's start excuses that
	PortClosedSince time.Time `json:",omitzero"` // some host cannot open a new port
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

// recordFailures adds the failures since the previous evaluation to the service's history.
func (e *evaluation) recordFailures() {
	h := e.history
	if h.FailureCounts == nil {
		h.FailureCounts = map[string]int{}
	}

	// The records are built anew, so that they do not grow for as long as a replica keeps crashing.
	recordedTasks := map[string]bool{}
	recordedExits := map[string]int{}
	for _, task := range e.tasks {
		if exits := api.ExitsOf(task); exits.Count > 0 {
			recordedExits[task.ID] = exits.Count
			e.recordFailure(api.AtLastExit(task), e.countNewExits(task.ID, exits.Count))
			continue
		}

		if _, isEarlier := e.earlier[task.ID]; isEarlier || api.TaskFailure(task, MayComplete(e.service.Spec)) == "" {
			continue
		}
		recordedTasks[task.ID] = true
		if !h.RecordedTasks[task.ID] {
			e.recordFailure(task, 1)
		}
	}
	h.RecordedTasks = recordedTasks
	h.RecordedExits = recordedExits
}

// countNewExits returns how many of a task's exits have happened since the previous evaluation, or else since the change.
func (e *evaluation) countNewExits(taskID string, count int) int {
	if recorded, isKnown := e.history.RecordedExits[taskID]; isKnown {
		return count - recorded
	}
	if before, isEarlier := e.earlier[taskID]; isEarlier {
		return count - before
	}
	return 1 // the request does not say which exits preceded the change
}

// recordFailure counts a number of failures of which task shows the last, unless its end is no failure.
func (e *evaluation) recordFailure(task swarm.Task, count int) {
	if count <= 0 || api.TaskFailure(task, MayComplete(e.service.Spec)) == "" {
		return
	}

	h := e.history
	e.newFailures = append(e.newFailures, task)
	h.FailureCounts[replicaKey(e.service.Spec.Mode, task)] += count
	h.LastUnstable = e.cluster.Now
	if h.LastFailure == nil || task.Status.Timestamp.After(h.LastFailure.Status.Timestamp) {
		h.LastFailure = &task
	}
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
	e.updateTimer(&h.UnhealthySince, e.isUnhealthy())
	e.updateTimer(&h.HostDownSince, e.replicas.StopUnconfirmed)
	e.updateTimer(&h.PortClosedSince, len(e.closedNewPorts()) > 0)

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
