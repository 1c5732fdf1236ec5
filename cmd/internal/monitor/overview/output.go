package overview

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// removeCheckOutput takes the output of health checks out of a view. It may hold secrets, and the page shows the view without a login.
// The result has that output by the subject of an unhealthy container.
func removeCheckOutput(v *View) map[string]string {
	removed := map[string]string{}
	for i, h := range v.Hosts {
		if h.Report == nil {
			continue
		}

		report := *h.Report // later views reuse the cached report
		report.Containers = slices.Clone(report.Containers)
		for j, c := range report.Containers {
			if c.Health == "unhealthy" {
				removed[c.subject(h)] = c.Why
				report.Containers[j].Why = ""
			}
		}
		v.Hosts[i].Report = &report
	}

	// The error of an unhealthy task may quote the output too.
	for i := range v.Services {
		s := &v.Services[i]
		s.Update = api.PlainTaskError(s.Update)
		s.Replicas = slices.Clone(s.Replicas)
		for j, r := range s.Replicas {
			s.Replicas[j].Reason = api.PlainTaskError(r.Reason)
		}
		if s.Schedule == nil {
			continue
		}

		s.Schedule = new(*s.Schedule)
		s.Schedule.Obstacle = api.PlainTaskError(s.Schedule.Obstacle)
		if s.Schedule.Last != nil {
			last := *s.Schedule.Last
			last.Error = api.PlainTaskError(last.Error)
			s.Schedule.Last = &last
		}
	}
	for stack, release := range v.Releases {
		release.Error = api.PlainTaskError(release.Error)
		v.Releases[stack] = release
	}
	return removed
}

// addCheckOutput appends the output of a failed health check to each finding's Log, for a client of the API.
func (v View) addCheckOutput(findings []api.Finding) {
	for i, f := range findings {
		if output := v.checkOutput[f.Subject]; output != "" {
			findings[i].Log = append(slices.Clone(f.Log), "health check: "+untrusted.Clip(output, maxWhy))
		}
	}
}
