package overview

import (
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// jobFault is fault for a scheduled job, which lacks nothing while it waits for its time.
func (s Service) jobFault() fault {
	j := s.Schedule
	f := api.Finding{Severity: api.SeverityError, Cure: "minictl service ps --no-trunc " + s.Name}

	switch {
	case j.Obstacle != "":
		f.Cause, f.Task = "Job "+s.Name+" is held up"+because(untrusted.Clip(j.Obstacle, maxWhy)), s.culprit().Task
		return fault{f, jobLate, s.ID}
	case j.Failed():
		f.Cause = "The last run of job " + s.Name + " has failed" + because(untrusted.Clip(j.Last.Error, maxWhy))
		f.Task, f.Since, f.Cure = j.Last.Task, j.Last.Ended, "minictl service trigger "+s.Name
		return fault{f, jobFailed, s.ID}
	}
	return fault{}
}
