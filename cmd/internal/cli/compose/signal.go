package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (g *global) newKillCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "kill [OPTIONS] [SERVICE...]",
		Short:   "Stop services at once, or send their replicas a signal",
		Example: "  minictl compose kill worker\n  minictl compose kill -s HUP proxy",
	}

	signal := cmd.Flags().StringP("signal", "s", "SIGKILL", "Signal to send to the replicas")
	orphans := cmd.Flags().Bool("remove-orphans", false, "Include services that are no longer in the compose files")
	stopsServices := func() bool { return slices.Contains([]string{"KILL", "SIGKILL", "9"}, strings.ToUpper(*signal)) }
	return g.changingWith(cmd, stopsServices, func(ctx context.Context, p *project, chosen []service, _ graph) error {
		if *orphans && cmd.Flags().NArg() == 0 {
			chosen = append(chosen, p.orphans()...)
		}

		oneOffs := p.oneOffsToKill(ctx, cmd.Flags().Args(), *orphans)
		kill := func(cl *client.Client, id string) error {
			_, err := cl.ContainerKill(ctx, id, client.ContainerKillOptions{Signal: *signal})
			return err
		}

		if stopsServices() {
			p.killLasting(ctx, chosen, kill)
			stop := newOperation(api.VerbStop, chosen, nil) // any other replica would be replaced if it were killed
			stop.startStatus, stop.doneStatus, stop.timeout = "Killing", "Killed", new(0)
			return errors.Join(p.applyToContainers(oneOffs, "Killed", kill), stop.run(ctx, p))
		}

		running, err := p.runningContainers(ctx, chosen, oneOffs)
		if err != nil {
			return err
		}
		return p.applyToContainers(running, "Signalled", kill)
	})
}

// killLasting kills the replicas that stay stopped afterwards, so that their programs get no stop signal first. It ignores errors,
// because the stop of their services follows.
func (p *project) killLasting(ctx context.Context, services []service, kill func(cl *client.Client, id string) error) {
	replicas, err := p.replicas(ctx, services)
	if err != nil || p.dryRun {
		return
	}
	replicas = slices.DeleteFunc(replicas, func(r replica) bool {
		return !r.host.up || !api.TaskHasProcess(r.task) || r.task.Labels[api.LabelLasting] != "true"
	})
	_ = p.onReplicas(replicas, func(i int, cl *client.Client) error { return kill(cl, replicas[i].id()) })
}

// oneOffsToKill returns the running containers of compose run. As in compose, kill includes them, while stop and pause do not.
func (p *project) oneOffsToKill(ctx context.Context, names []string, withOrphans bool) (oneOffs []replica) {
	for _, row := range p.oneOffsOf(ctx, names, []string{string(container.StateRunning), string(container.StatePaused)}) {
		isChosen := len(names) > 0 || withOrphans || p.model == nil || slices.Contains(p.model.Model().ServiceNames(), row.Service())
		if isChosen {
			oneOffs = append(oneOffs, row.r)
		}
	}
	return oneOffs
}

func (g *global) newPauseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "pause [OPTIONS] [SERVICE...]",
		Short:   "Pause the processes of services",
		Example: "  minictl compose pause worker",
	}
	needsQuorum := func() bool { return false }
	return g.changingWith(cmd, needsQuorum, func(ctx context.Context, p *project, chosen []service, _ graph) error {
		return p.setPaused(ctx, chosen, true)
	})
}

func (g *global) newUnpauseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "unpause [OPTIONS] [SERVICE...]",
		Short:   "Unpause the processes of services",
		Example: "  minictl compose unpause worker",
	}
	g.addDryRun(cmd)
	return g.guardedVerb(cmd, func(ctx context.Context, p *project, names []string) error { // a deploy may be waiting for this
		chosen, err := p.chosen(names)
		if err != nil {
			return err
		}
		return p.setPaused(ctx, chosen, false)
	})
}

// setPaused pauses or unpauses the services' replicas, and leaves out those that are in that state already.
func (p *project) setPaused(ctx context.Context, services []service, paused bool) error {
	running, err := p.runningContainers(ctx, services, nil)
	if err != nil {
		return err
	}

	needsChange := make([]bool, len(running))
	inspectErr := p.onReplicas(running, func(i int, cl *client.Client) error {
		now, err := cl.ContainerInspect(ctx, running[i].id(), client.ContainerInspectOptions{})
		if err != nil {
			return fmt.Errorf("%s: %w", running[i].name(), err)
		}
		needsChange[i] = now.Container.State.Paused != paused
		return nil
	})
	var toChange []replica
	for i, r := range running {
		if needsChange[i] {
			toChange = append(toChange, r)
		}
	}

	done := map[bool]string{true: "Paused", false: "Unpaused"}[paused]
	changeErr := p.applyToContainers(toChange, done, func(cl *client.Client, id string) (err error) {
		if paused {
			_, err = cl.ContainerPause(ctx, id, client.ContainerPauseOptions{})
		} else {
			_, err = cl.ContainerUnpause(ctx, id, client.ContainerUnpauseOptions{})
		}
		return err
	})
	return errors.Join(inspectErr, changeErr)
}

// runningContainers returns the services' running replicas, and oneOffs. If there are none, it tells the user.
func (p *project) runningContainers(ctx context.Context, services []service, oneOffs []replica) ([]replica, error) {
	all, err := p.replicas(ctx, services)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(r replica) bool { return !api.TaskHasProcess(r.task) })
	all = append(all, oneOffs...)
	if len(all) == 0 {
		fmt.Fprintf(p.c.Err, "No replica is running: see %s ps -a\n", p.command())
	}
	return all, nil
}

// applyToContainers calls do for each container on its host, and reports the status done.
func (p *project) applyToContainers(all []replica, done string, do func(cl *client.Client, id string) error) error {
	isDone := make([]bool, len(all))
	err := p.onReplicas(all, func(i int, cl *client.Client) error {
		if !p.dryRun {
			if err := do(cl, all[i].id()); err != nil {
				return fmt.Errorf("%s: %w", cmp.Or(all[i].oneOff, all[i].name()), err)
			}
		}
		isDone[i] = true
		return nil
	})

	for i, r := range all {
		if isDone[i] {
			p.report("Container "+r.containerName(), done)
		}
	}
	return err
}
