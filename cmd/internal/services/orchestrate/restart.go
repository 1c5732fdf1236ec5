package orchestrate

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// restartDelay is how long after a task's end the next one starts.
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

// finished reports whether the restart policy leaves the slot as it is: its last task is gone and gets no successor.
func finished(sl *slot) bool {
	last := sl.newest()
	if last == nil {
		return false
	}

	if slices.ContainsFunc(sl.tasks, done) {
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

// tooSoon reports whether the slot's last task came to nothing within its own delay, as one does whose image does not exist. The
// next waits until that is over: it is prepared at once, and they would follow each other without a pause.
func (p *plan) tooSoon(s *object.Service, sl *slot) bool {
	last := sl.newest()
	if last == nil || !failed(last) || p.outdated(s, last) {
		return false
	}
	wait := last.Delay - p.age(last)
	p.look(wait)
	return wait > 0
}

// exhausted reports whether the slot's last task has been started again as often as its policy allows. Every earlier end
// of the same version was followed by a start.
func exhausted(sl *slot, last *object.Task) bool {
	limit := maxAttempts(last.Spec)
	if limit == 0 {
		return false
	}
	var window time.Duration
	if w := last.Spec.RestartPolicy.Window; w != nil {
		window = *w
	}

	starts := 0
	for _, t := range sl.tasks {
		if t != last && t.Version == last.Version && failed(t) && (window == 0 || last.Status.Time.Sub(t.Status.Time) < window) {
			starts++
		}
	}
	return starts >= limit
}

// How many tasks of a slot docker remembers.
const history = 5

// forgetOld drops the slot's oldest tasks, as many as are too many, if they have ended.
func (p *plan) forgetOld(s *object.Service, sl *slot) {
	limit := history
	if n := maxAttempts(s.Spec.TaskTemplate); n > 0 {
		limit = n + 1 // by which the attempts are counted
	}

	left := 0
	for _, t := range sl.tasks {
		if p.tasks[t.ID] != nil {
			left++
		}
	}

	for _, t := range sl.tasks {
		if left <= limit {
			return
		}
		if p.tasks[t.ID] != nil && t.Ended() && t != sl.newest() && !done(t) {
			p.forget(t)
			left--
		}
	}
}
