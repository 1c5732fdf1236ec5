package object

import (
	"cmp"

	"github.com/moby/moby/api/types/swarm"
)

// A Lasting task runs its container several times. Its host begins a run after a crash, and the leader after the task has ended.

// SetStatus gives the task the status that is stored for it. Only the assigned host's status counts. Of a status from before
// the task's revival, only what outlasts a run is left.
func (t *Task) SetStatus(stored Status) {
	switch {
	case stored.Node != t.Node:
		t.Status = Status{}
	case stored.Run < t.Run:
		t.Status = stored.NextRun()
		t.Status.Run = t.Run
		t.Status.Rev = stored.Rev
	default:
		t.Status = stored
	}
}

// NextRun returns the status with which the run after this one begins. It has no State yet.
func (s Status) NextRun() Status {
	return Status{
		Node:      s.Node,
		Container: s.Container,
		Run:       s.Run + 1,
		ExitCount: s.ExitCount,
		Exits:     s.Exits,
		OOM:       OOMKills{Times: s.OOM.Times},
	}
}

// CompareProgress orders two statuses of one task by when its host has reported them.
func CompareProgress(a, b Status) int {
	return cmp.Or(cmp.Compare(a.Run, b.Run), cmp.Compare(Rank(a.State), Rank(b.State)))
}

// AwaitsRestart reports whether the task's container has exited, and its host is going to start it again.
func (t *Task) AwaitsRestart() bool {
	isRestart := t.Status.Run > t.Run
	return isRestart && t.Wanted() && t.State() == swarm.TaskStateStarting && t.Status.PID == 0
}

// Unhealthy reports whether the task's container runs on, although its health check fails.
func (t *Task) Unhealthy() bool { return !t.Ended() && !t.Status.UnhealthySince.IsZero() }

// StartedDuringDeploy reports whether the task's present run has begun while its stack was being deployed.
func (t *Task) StartedDuringDeploy() bool {
	if t.Status.Run > t.Run {
		return t.DeployRun == t.Status.Run
	}
	return t.DuringDeploy
}
