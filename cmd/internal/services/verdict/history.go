package verdict

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// history is what a Tracker remembers of one service between evaluations. Clients carry it as JSON from one request to the next.
type history struct {
	// RecordedExits holds how many exits of each task have been recorded, so that none counts twice.
	RecordedExits map[string]int `json:",omitempty"`
	// FailureCounts counts the failures that were not excused, by object.Task.Place. Counting the stored tasks would not do, because
	// the cluster keeps only a few for each replica.
	FailureCounts map[string]int `json:",omitempty"`
	// LastFailure is the latest failure, whether excused or not.
	LastFailure *Failure `json:",omitempty"`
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

	// The record is built anew, so that it does not grow for as long as a replica keeps crashing.
	recorded := map[string]int{}
	for _, task := range e.tasks {
		life := task.Life()
		exit, hasExited := life.LastExit()
		if !hasExited {
			continue
		}
		recorded[task.ID] = life.ExitCount

		count := e.countNewExits(task, life)
		if count <= 0 || !life.Rules.IsFailure(exit) {
			continue
		}
		failure := Failure{Task: task.DockerIDOfRun(exit.Number), Node: task.Host(), Run: exit}
		e.newFailures = append(e.newFailures, failure)
		h.FailureCounts[task.Place()] += count
		h.LastUnstable = e.cluster.Now
		if h.LastFailure == nil || exit.End.After(h.LastFailure.Run.End) {
			h.LastFailure = &failure
		}
	}
	h.RecordedExits = recorded
}

// countNewExits returns how many of a task's exits have happened since the previous evaluation, or else since the change.
func (e *evaluation) countNewExits(task *object.Task, life replica.Life) int {
	if recorded, isKnown := e.history.RecordedExits[task.ID]; isKnown {
		return life.ExitCount - recorded
	}
	if before, isEarlier := e.earlier[task.ID]; isEarlier {
		return life.ExitCount - before
	}
	return 1 // the request does not say which exits preceded the change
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

	if h.LastFailure != nil && !e.replicas.HasAllReplicas() {
		// The stable period begins with the restart. Otherwise a long restart delay would pass for a time without failures.
		h.LastUnstable = e.cluster.Now
	}

	daemonDown := slices.ContainsFunc(e.tasks, func(task *object.Task) bool {
		return !task.Ended() && e.cluster.nodeState(task.Host()) == swarm.NodeStateUnknown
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
