package orchestrate

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/cron"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A run of a scheduled job is one iteration. A time that comes during a run waits for its end, and so do all further ones, as one.
// That no task starts beside one of an earlier run is the business of writer.go.

// clockCheck bounds the wait for a job's time, because a step of the clock wakes nobody.
const clockCheck = 15 * time.Second

// skipAfter is how late a run may begin before its time counts as missed. An election takes less.
const skipAfter = 2 * time.Minute

// scheduledJob begins and ends runs, and returns the slots of the one in progress.
func (j *jobPlanner) scheduledJob(s *object.Service, tasks []*object.Task) []*slot {
	timer, fired := j.timer(s)
	fired = fired && !dropsTime(j.draft.now, s)
	if was := s.Runs.Timer; !fired && (timer.Schedule != was.Schedule || !timer.Next.Equal(was.Next)) { // only a run uses a time up
		s.Runs.Timer, j.draft.changed = timer, true
	}

	now := j.currentTasks(s, tasks)
	due := (fired || s.Runs.Triggered) && !s.Paused()
	waits := j.updateRunWait(s, due)
	switch {
	case s.Runs.Active:
		return j.continueRun(s, now, due)
	case slices.ContainsFunc(now, live): // it was an ordinary job when these began
		s.Runs.Active, j.draft.changed = true, true
	case due && !waits:
		s.Job = &swarm.JobStatus{JobIteration: swarm.Version{Index: iteration(s) + 1}, LastExecution: j.draft.now}
		s.Runs.Timer, s.Runs.Triggered, s.Runs.Active, j.draft.changed = timer, false, true, true
	}
	return nil
}

// dropsTime reports whether the job's labels forgo the run whose time has come. During a run the time stays due, so that a run which
// hangs is reported.
func dropsTime(now time.Time, s *object.Service) bool {
	due, last := s.Runs.Timer.Next, s.Runs.Last
	switch {
	case s.Runs.Active:
		return false
	case last != nil && due.Before(last.Ended):
		hasRun := last.Error == "" || last.Task != "" // or else it has only waited
		return hasRun && s.Spec.Labels[api.LabelConcurrency] == api.ConcurrencyForbid
	}
	return now.Sub(due) > skipAfter && s.Spec.Labels[api.LabelMissedFires] == api.MissedFiresSkip
}

// timer returns the job's timer as it is now, and whether it has fired.
func (j *jobPlanner) timer(s *object.Service) (cron.Timer, bool) {
	if s.Paused() || j.draft.settings.Rehearsal {
		return cron.Timer{}, false
	}

	when, err := cron.Parse(s.Spec.Labels[api.LabelSchedule])
	if err != nil { // a zone that only other hosts know; the job is shown as late
		return s.Runs.Timer, false
	}

	timer, fired := when.Advance(s.Runs.Timer, j.draft.now)
	j.draft.replanAfter(min(timer.Next.Sub(j.draft.now), clockCheck))
	return timer, fired
}

// continueRun returns the slots of the run in progress, or ends it. If the next is due, it gives up on what only waits.
func (j *jobPlanner) continueRun(s *object.Service, tasks []*object.Task, due bool) []*slot {
	for _, t := range tasks {
		switch {
		case !live(t):
		case s.Paused():
			j.draft.end(t, "the job was stopped, or scaled to 0")
		case !released(t) && j.draft.outdated(s, t): // the update may be what it waits for
			t.Displaced = true
			j.draft.end(t, "the job was updated")
		}
	}

	tasks = slices.DeleteFunc(tasks, func(t *object.Task) bool { return j.draft.tasks[t.ID] == nil })
	var slots []*slot
	if !s.Paused() {
		slots = j.job(s, tasks)
	}

	goesOn := func(sl *slot) bool { return j.working(sl) && (!due || !j.stalled(sl)) }
	if slices.ContainsFunc(tasks, mayRun) || slices.ContainsFunc(slots, goesOn) {
		return slots
	}

	j.endRun(s, tasks)
	return nil
}

// mayRun reports whether a task's container may be running, whatever is known of its host.
func mayRun(t *object.Task) bool { return released(t) && !t.Ended() }

// stalled reports whether a slot waits for a host, or for another attempt.
func (j *jobPlanner) stalled(sl *slot) bool {
	t := sl.newest()
	return t != nil && (t.Exited() || live(t) && (t.Waiting != "" || t.Delay > 0 || j.reach.unreachable(t)))
}

// endRun records the result of the run that has these tasks, and calls off those that have yet to start.
func (j *jobPlanner) endRun(s *object.Service, tasks []*object.Task) {
	run := &api.JobRun{Number: iteration(s), Began: s.Job.LastExecution, Ended: j.draft.now}
	if run.Error, run.Task = failure(s, tasks); run.Error == "" {
		s.Runs.Succeeded = j.draft.now
	}
	s.Runs.Active, s.Runs.Last, j.draft.changed = false, run, true

	for _, t := range tasks {
		if t.Wanted() && !done(t) {
			j.draft.end(t, "")
		}
	}
}

// failure says why a slot of a run has not completed, and which task's output may tell more. Both are empty if all have.
func failure(s *object.Service, tasks []*object.Task) (why, task string) {
	if len(tasks) == 0 {
		return "it has started on no host", ""
	}

	for _, t := range slices.Backward(tasks) {
		switch {
		case slices.ContainsFunc(tasks, func(o *object.Task) bool { return done(o) && sameSlot(s, t, o) }):
		case t.Exited():
			return cmp.Or(api.PlainTaskError(t.Status.Err), t.Why, string(t.State())), t.ID
		case t.Lost:
			why = cmp.Or(why, "its host was removed")
		default:
			why = cmp.Or(why, t.Waiting, t.Why, t.Status.Err, "it was stopped")
		}
	}
	return why, ""
}
