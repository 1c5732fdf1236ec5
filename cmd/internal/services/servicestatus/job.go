package servicestatus

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/cron"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// lateAfter is how long a job's time may be past before that is a problem.
const lateAfter = 5 * time.Minute

// Job describes a scheduled job as far as its own record tells. It returns nil for other services.
func Job(s *object.Service, now time.Time) *api.ScheduledJob {
	if !s.Scheduled() {
		return nil
	}

	r := s.Runs
	j := &api.ScheduledJob{Service: s.Spec.Name, Schedule: s.Spec.Labels[api.LabelSchedule], Last: r.Last, Succeeded: r.Succeeded}
	if r.Active {
		j.Current = &api.JobRun{Number: s.Job.JobIteration.Index, Began: s.Job.LastExecution}
	}

	when, err := cron.Parse(j.Schedule)
	if err == nil && r.Timer.Schedule != j.Schedule { // the leader is about to set it
		r.Timer, _ = when.Advance(r.Timer, now)
	}
	if !s.Paused() {
		j.Next = r.Timer.Next.In(when.Zone())
	}
	return j
}

// countRun adapts the count of a scheduled job. Between two runs it wants no replica.
func (f Facts) countRun(s *object.Service, c Count) Count {
	c.Schedule = Job(s, f.Now)
	j := c.Schedule
	c.Replicas = slices.DeleteFunc(c.Replicas, func(r Replica) bool { return r.Missing() && (j.Current == nil || len(r.tasks) == 0) })
	c.Wanted = uint64(len(c.Replicas))

	i := slices.IndexFunc(c.Replicas, func(r Replica) bool {
		return r.State == Waiting || r.State == Failing || r.State == Down && f.hostDown(r.tasks[0])
	})
	switch {
	case i >= 0 && c.Replicas[i].State == Down:
		r := c.Replicas[i]
		j.Obstacle = r.Reason + ", and a run may still be going on there; once that host is switched off, `minictl node rm " + r.Host +
			"` lets the next one start"
	case i >= 0:
		j.Obstacle = c.Replicas[i].Reason
	case j.Paused() || f.Now.Sub(j.Next) < lateAfter:
	case j.Current != nil:
		j.Obstacle = "the run of " + api.ClockTime(j.Current.Began.In(j.Next.Location())) + " has not ended; `minictl service scale " +
			j.Service + "=0` stops it"
	default:
		j.Obstacle = "no leader has begun the run of " + api.ClockTime(j.Next)
	}
	return c
}
