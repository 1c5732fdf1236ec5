package overview

import (
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// findRunInDocker finds the stacks that minictl adopt has taken from Docker, and that Docker runs again. It takes only names of stacks
// from a report, so a worker cannot put other text into the cure.
func findRunInDocker(v View, add func(api.Finding)) {
	for _, h := range v.Hosts {
		if !h.Up() || h.Report == nil {
			continue
		}
		for _, stack := range h.Report.RunInDocker {
			if stack == "" || !slices.ContainsFunc(v.Services, func(s Service) bool { return s.Stack == stack }) {
				continue
			}
			add(problem.RunInDocker.New(stack, api.Finding{
				Stack:  stack,
				Hosts:  []string{h.Name},
				On:     h.Name,
				Cause:  fmt.Sprintf("Docker on %s runs %s beside minictl. Both may write to its bind mounts, and their volumes drift apart.", h.Name, stack),
				Advice: fmt.Sprintf("If a unit or a cron job has started it, disable that. To go back to Docker, log in to that host, and use adopt --undo %s.", stack),
			}))
		}
	}
}

// findHalfAdopted finds the projects that an interrupted minictl adopt may have left with neither engine.
func findHalfAdopted(hosts []Host, add func(api.Finding)) {
	for _, h := range hosts {
		if !h.Up() || h.Report == nil {
			continue
		}
		for _, project := range h.Report.HalfAdopted {
			add(problem.HalfAdopted.New(project, api.Finding{
				Hosts: []string{h.Name},
				Cause: fmt.Sprintf("The move of %s between Docker and minictl on %s was interrupted, so it may be down.", project, h.Name),
				// The command refuses --node, which a cure would get.
				Advice: fmt.Sprintf("Log in to %s, and repeat your adopt command, with --undo to go back to Docker.", h.Name),
			}))
		}
	}
}
