package orchestrate

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Finished reports whether a replica gets no task after these, which are ordered oldest first.
func Finished(tasks []*object.Task) bool { return finished(&slot{tasks: tasks}) }

// finished reports whether the restart policy gives the slot's last task no successor.
func finished(sl *slot) bool {
	last := sl.newest()
	if last == nil || last.Displaced || isStartRequested(last) {
		return false
	}

	return slices.ContainsFunc(sl.tasks, done) || !last.RestartAfter(last.Life().Latest).IsAllowed
}

// passOnRules gives a service's live tasks the rules that follow from its labels. A task that has ended keeps those that it had.
func (d *draft) passOnRules(s *object.Service, tasks []*object.Task) {
	outlastsHost := s.Rules().OutlastsHost
	for _, t := range tasks {
		if live(t) && t.OutlastsHost != outlastsHost {
			t.OutlastsHost = outlastsHost
			d.changed = true
		}
	}
}

// delayAfter gives t, which follows last, the delay and the count of the restart policy. Any update of the service, even one that
// changes nothing, lets the count start over.
func delayAfter(s *object.Service, t, last *object.Task) {
	if isStartRequested(last) {
		return
	}
	restart := last.RestartAfter(last.Life().Latest)
	if last.Version == s.Version && !last.Displaced {
		t.Delay, t.Attempts = restart.Delay, restart.Attempts
	} else {
		t.Delay = min(restart.Delay, last.Rules().Delay)
	}
}

// policyDelay returns a task's delay without the back-off.
func policyDelay(t *object.Task) time.Duration {
	if t.Attempts.Backoff > 0 {
		return t.Rules().Delay
	}
	return t.Delay
}

// tooSoon reports whether the slot's last task failed before its own delay ran out, for example on a missing image. The
// next task must wait for the rest of it: tasks are prepared immediately, and would otherwise fail in a tight loop.
func (r *slotReconciler) tooSoon(s *object.Service, sl *slot) bool {
	last := sl.newest()
	if last == nil || !last.Exited() || r.draft.outdated(s, last) {
		return false
	}
	wait := policyDelay(last) - r.draft.age(last)
	r.draft.replanAfter(wait)
	return wait > 0
}

// finishedBeforeFailures returns the task that has done its work before the slot's later tasks failed, or nil. Only that task shows
// that a service without dependents is a one-shot, which must not run after a rollback. So it stays beyond the history's limit.
func finishedBeforeFailures(sl *slot) *object.Task {
	hasFailure := false
	for _, t := range slices.Backward(sl.tasks) {
		switch {
		case t.Life().Latest.IsError():
			hasFailure = true
		case t.Finished() && hasFailure:
			return t
		case t.Ended():
			return nil
		}
	}
	return nil
}
