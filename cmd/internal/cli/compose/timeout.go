package compose

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// defaultGrace is docker's time between the stop signal and SIGKILL.
const defaultGrace = 10 * time.Second

// addTimeout adds the flag --timeout. The returned function gives the flag's value, or nil if the user has not set it.
func addTimeout(cmd *cobra.Command) func() *int {
	seconds := cmd.Flags().IntP("timeout", "t", 0, "Seconds to wait before killing a container (default: stop_grace_period)")
	return func() *int {
		if cmd.Flags().Changed("timeout") {
			return seconds
		}
		return nil
	}
}

// checkTimeout refuses a timeout above a service's grace period, after which the host kills the replica anyway.
func checkTimeout(services []service, seconds *int) error {
	if seconds == nil {
		return nil
	}

	var errs []error
	for _, s := range services {
		grace := defaultGrace
		if period := s.Service.Spec.TaskTemplate.ContainerSpec.StopGracePeriod; period != nil {
			grace = *period
		}
		if *seconds < 0 || float64(*seconds) > grace.Seconds() { // a negative timeout means "wait for ever"
			errs = append(errs, fmt.Errorf(
				"--timeout %d: a host waits %s for %s at most: raise its stop_grace_period, or leave the flag out",
				*seconds, grace, s.name))
		}
	}
	return errors.Join(errs...)
}

// containerStopper applies --timeout. A host gives a replica its whole grace period, so the client stops the container itself.
type containerStopper struct {
	console   *console.Console
	requested map[string]bool // by task ID
	requests  sync.WaitGroup
}

func newContainerStopper(c *console.Console) *containerStopper {
	return &containerStopper{console: c, requested: map[string]bool{}}
}

// stopEndingReplicas has the hosts stop the replicas that are in their grace period within the timeout. It sends one request for each
// of the chosen tasks, in the background. Errors are ignored: the host still stops the container, only later.
func (s *containerStopper) stopEndingReplicas(ctx context.Context, p *project, timeoutSeconds int, isChosen func(swarm.Task) bool) {
	hosts, _ := p.hosts(ctx)
	tasks, _ := p.tasks(ctx)
	for _, task := range tasks {
		r := replica{task: task, host: hostOf(hosts, task)}
		isToldToStop := !api.TaskWanted(task) && api.TaskHasProcess(task)
		if !isToldToStop || !isChosen(task) || !r.host.up || s.requested[task.ID] {
			continue
		}
		s.requested[task.ID] = true

		if cl, err := s.console.ClientOn(r.host.id); err == nil {
			s.requests.Go(func() { _, _ = cl.ContainerStop(ctx, r.id(), client.ContainerStopOptions{Timeout: &timeoutSeconds}) })
		}
	}
}
