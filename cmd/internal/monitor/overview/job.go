package overview

import (
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// jobFault is fault for a scheduled job, which lacks nothing while it waits for its time.
func (s Service) jobFault() api.Finding {
	j := s.Schedule
	f := api.Finding{Service: s.Name, Stack: s.Stack}

	switch {
	case j.Obstacle != "":
		f.Cause, f.Task = "Job "+s.Name+" is held up"+because(untrusted.Clip(j.Obstacle, maxWhy)), s.culprit().Task
		return problem.JobLate.New(s.Name, f)
	case j.Failed():
		f.Cause = "The last run of job " + s.Name + " has failed" + because(untrusted.Clip(j.Last.Error, maxWhy))
		f.Task, f.Since = j.Last.Task, j.Last.Ended
		return problem.JobFailed.New(s.Name, f)
	}
	return api.Finding{}
}
