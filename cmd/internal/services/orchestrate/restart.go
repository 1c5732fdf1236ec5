package orchestrate

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// restartDelay returns the delay between a task's end and its successor's start.
func restartDelay(spec swarm.TaskSpec) time.Duration {
	if r := spec.RestartPolicy; r != nil && r.Delay != nil {
		return *r.Delay
	}
	return object.DefaultDelay
}

func condition(spec swarm.TaskSpec) swarm.RestartPolicyCondition {
	if r := spec.RestartPolicy; r != nil && r.Condition != "" {
		return r.Condition
	}
	return swarm.RestartPolicyConditionAny
}

func maxAttempts(spec swarm.TaskSpec) int {
	if r := spec.RestartPolicy; r != nil && r.MaxAttempts != nil {
		return int(*r.MaxAttempts)
	}
	return 0
}

// Finished reports whether a replica gets no task after these, which are ordered oldest first.
func Finished(tasks []*object.Task) bool { return finished(&slot{tasks: tasks}) }

// finished reports whether the restart policy gives the slot's last task no successor.
func finished(sl *slot) bool {
	last := sl.newest()
	if last == nil || last.Displaced || isStartRequested(last) {
		return false
	}

	if slices.ContainsFunc(sl.tasks, done) || last.Status.StoppedByUser {
		return true
	}

	switch condition(last.Spec) {
	case swarm.RestartPolicyConditionNone:
		return true
	case swarm.RestartPolicyConditionOnFailure:
		if last.State() == swarm.TaskStateComplete {
			return true
		}
	}
	return failed(last) && exhausted(sl, last)
}

// tooSoon reports whether the slot's last task failed before its own delay ran out, for example on a missing image. The
// next task must wait for the rest of it: tasks are prepared immediately, and would otherwise fail in a tight loop.
func (r *slotReconciler) tooSoon(s *object.Service, sl *slot) bool {
	last := sl.newest()
	if last == nil || !failed(last) || r.draft.outdated(s, last) {
		return false
	}
	wait := policyDelay(last) - r.draft.age(last)
	r.draft.replanAfter(wait)
	return wait > 0
}

// exhausted reports whether the slot has used up MaxAttempts. Each earlier failure of the same version counts as one
// restart.
func exhausted(sl *slot, last *object.Task) bool {
	limit := maxAttempts(last.Spec)
	if limit == 0 {
		return false
	}
	if last.Lasting { // its host counts the exits, and backOff the starts that have failed
		return last.Status.Exhausted || last.ShortRuns >= limit
	}

	var window time.Duration
	if w := last.Spec.RestartPolicy.Window; w != nil {
		window = *w
	}

	starts := 0
	for _, t := range sl.tasks {
		if t != last && t.Version == last.Version && failed(t) && (window == 0 || last.Status.Time.Sub(t.Status.Time).Abs() < window) {
			starts++
		}
	}
	return starts >= limit
}

// finishedBeforeFailures returns the task that has done its work before the slot's later tasks failed, or nil. Only that task shows
// that a service without dependents is a one-shot, which must not run after a rollback. So it stays beyond the history's limit.
func finishedBeforeFailures(sl *slot) *object.Task {
	hasFailure := false
	for _, t := range slices.Backward(sl.tasks) {
		switch {
		case t.State() == swarm.TaskStateFailed || t.State() == swarm.TaskStateRejected:
			hasFailure = true
		case t.Finished() && hasFailure:
			return t
		case t.Ended():
			return nil
		}
	}
	return nil
}
