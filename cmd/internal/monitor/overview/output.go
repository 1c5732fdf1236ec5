package overview

import (
	"cmp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// healthCheckMark precedes a health check's output in a task's error. The words are docker's, and hosts of all releases store them.
const healthCheckMark = "unhealthy container"

// removeCheckOutput takes the output of health checks out of a view. It may hold secrets, and the page shows the view without a login.
// The result has that output by the task's ID, or by the subject of an unhealthy container.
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

	cut := func(text, task string) string {
		before, output, found := strings.Cut(text, healthCheckMark+": ")
		if !found {
			return text
		}
		if task != "" {
			removed[task] = output
		}
		return before + healthCheckMark
	}
	for i := range v.Services {
		s := &v.Services[i]
		s.Update = cut(s.Update, "")
		s.Replicas = slices.Clone(s.Replicas)
		for j, r := range s.Replicas {
			s.Replicas[j].Reason = cut(r.Reason, r.Task)
		}
		if s.Schedule == nil {
			continue
		}

		s.Schedule = new(*s.Schedule)
		s.Schedule.Obstacle = cut(s.Schedule.Obstacle, "")
		if s.Schedule.Last != nil {
			last := *s.Schedule.Last
			last.Error = cut(last.Error, last.Task)
			s.Schedule.Last = &last
		}
	}
	for stack, release := range v.Releases {
		release.Error = cut(release.Error, "")
		v.Releases[stack] = release
	}
	return removed
}

// addCheckOutput appends the output of a failed health check to each finding's Log, for a client of the API.
func (v View) addCheckOutput(findings []api.Finding) {
	for i, f := range findings {
		if output := v.checkOutput[cmp.Or(f.Task, f.Subject)]; output != "" {
			findings[i].Log = append(slices.Clone(f.Log), "health check: "+untrusted.Clip(output, maxWhy))
		}
	}
}
