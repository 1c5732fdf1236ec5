package orchestrate

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A scheduled run waits for the services in its job's depends_on. A run that makes up for an outage also waits, for a limited
// time, for all other services of its stack: stack files have no depends_on, and compose files often leave it out.

const (
	// trustAfter is how long this leader must have seen a replica running before a run relies on it. After a boot, the store
	// says "running" until the host has reported otherwise.
	trustAfter = 10 * time.Second
	// missedAfter is the delay from which a run counts as making up for an outage.
	missedAfter = 2 * clockCheck
	// maxStackWait limits the wait for services that a job does not require.
	maxStackWait = 4 * time.Minute
)

// updateRunWait records which service the job's next run waits for, and reports whether there is one.
func (j *jobPlanner) updateRunWait(job *object.Service, isDue bool) (waits bool) {
	var wait object.RunWait
	if isDue && !job.Runs.Active && !job.Runs.Triggered {
		since := job.Runs.Wait.Since
		if since.IsZero() || since.After(j.draft.now) {
			since = j.draft.now
		}
		if name := j.awaitedService(job, j.draft.now.Sub(since)); name != "" {
			wait = object.RunWait{Service: name, Since: since}
		}
	}

	if wait != job.Runs.Wait {
		job.Runs.Wait = wait
		j.draft.changed = true
	}
	return wait.Service != ""
}

// awaitedService returns the name of a service that a due run has to wait for, or "".
func (j *jobPlanner) awaitedService(job *object.Service, waited time.Duration) string {
	stack := job.Spec.Labels[api.LabelStack]
	if stack == "" {
		return ""
	}
	wasMissed := j.draft.now.Sub(earliestStart(job.Runs)) >= missedAfter

	for _, other := range j.draft.services {
		if other.Spec.Labels[api.LabelStack] != stack || !j.isYetToServe(other) {
			continue
		}
		if (wasMissed && waited < maxStackWait) || j.stacks.requires(job, other) {
			return other.Spec.Name
		}
	}
	return ""
}

// earliestStart returns when a due run could have begun. A previous run that has failed may itself have met the outage.
func earliestStart(runs object.Runs) time.Time {
	if last := runs.Last; last != nil && last.Error == "" && last.Ended.After(runs.Timer.Next) {
		return last.Ended
	}
	return runs.Timer.Next
}

// isYetToServe reports whether a service is meant to run all the time, and has no replica that is known to serve.
func (j *jobPlanner) isYetToServe(s *object.Service) bool {
	if isJob(s) || s.Stopped || api.Periodic(s.Spec.TaskTemplate) {
		return false
	}

	tasks := slices.DeleteFunc(j.draft.sorted(), func(t *object.Task) bool { return t.Service != s.ID })
	return slices.ContainsFunc(slotsOf(tasks), j.working) && !slices.ContainsFunc(tasks, j.isKnownToServe)
}

// isKnownToServe reports whether a task has been serving for trustAfter.
func (j *jobPlanner) isKnownToServe(t *object.Task) bool {
	if !t.Serves() || !j.reach.responds(t) {
		return false
	}

	wait := trustAfter - j.draft.since(t)
	j.draft.replanAfter(wait)
	return wait <= 0
}
