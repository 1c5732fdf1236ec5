package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/runtime/container"
)

// Attempts is what a restart policy remembers of a replica's earlier runs. It is handed on from run to run, and from task to task.
type Attempts struct {
	// Count is the number of restarts after exits.
	Count int `json:"count,omitempty"`
	// Recent has the times of those exits that are within the policy's window, if it has one.
	Recent []time.Time `json:"recent,omitempty"`
	// Backoff is the least pause before the latest restart.
	Backoff time.Duration `json:"backoff,omitempty"`
}

// Restart is a restart policy's decision about one end.
type Restart struct {
	IsAllowed bool
	// Delay is the pause before the next run, and Attempts is that run's count. Both are also set if the policy does not allow
	// the run, because the leader may have another reason for it.
	Delay    time.Duration
	Attempts Attempts
}

// Restart decides whether a replica runs again after a run, and when. before is the count with which that run has begun.
// A run without a Cause is one on a host that cannot be reached.
func (r Rules) Restart(run Run, before Attempts) Restart {
	if !run.IsExit() {
		next := Attempts{Count: before.Count, Recent: before.Recent}
		if r.KeepsContainer { // the container's RestartCount starts over too
			next = Attempts{}
		}
		return Restart{IsAllowed: r.restartsAfter(run.Cause), Attempts: next}
	}

	next, hasAttemptsLeft := r.countAttempt(run, before)
	if r.BacksOff && run.Cause != Rejected {
		var ran time.Duration
		if began := cmp.Or(run.Start, run.Ready); !began.IsZero() {
			ran = run.End.Sub(began).Abs()
		}
		next.Backoff = container.NextDelay(before.Backoff, ran)
	}
	return Restart{IsAllowed: r.restartsAfter(run.Cause) && hasAttemptsLeft, Delay: max(r.Delay, next.Backoff), Attempts: next}
}

// ReturnsAfterHostDown reports whether a replica runs again after its host's reboot or loss.
func (r Rules) ReturnsAfterHostDown() bool { return r.restartsAfter(HostDown) }

func (r Rules) restartsAfter(cause Cause) bool {
	switch {
	case cause == StoppedByUser:
		return false
	case r.Condition == swarm.RestartPolicyConditionNone:
		return r.OutlastsHost && (cause == "" || cause == HostDown || cause == HostLeft)
	case r.Condition == swarm.RestartPolicyConditionOnFailure:
		return cause != Completed
	}
	return true
}

// countAttempt adds the restart after an exit to the count, and reports whether MaxAttempts allows it.
func (r Rules) countAttempt(exit Run, before Attempts) (next Attempts, isAllowed bool) {
	// As in compose, the limit is for the starts of a container.
	if r.KeepsContainer && exit.Cause == Rejected {
		return Attempts{Count: before.Count, Recent: before.Recent}, true
	}

	next.Count = before.Count + 1
	if r.MaxAttempts == 0 {
		return next, true
	}
	if r.Window == 0 {
		return next, next.Count <= r.MaxAttempts
	}

	isOld := func(end time.Time) bool { return exit.End.Sub(end).Abs() >= r.Window }
	next.Recent = append(slices.DeleteFunc(slices.Clone(before.Recent), isOld), exit.End)
	return next, len(next.Recent) <= r.MaxAttempts
}
