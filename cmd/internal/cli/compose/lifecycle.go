package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
)

// changing makes cmd a verb that changes the services that it names, or all. These are as no deploy is changing them.
func (g *global) changing(cmd *cobra.Command, do changeFunc) *cobra.Command {
	return g.changingWith(cmd, func() bool { return true }, do)
}

type changeFunc func(ctx context.Context, p *project, chosen []service, order graph) error

// changingWith is changing for a verb that may act on containers alone, and then needs no quorum.
func (g *global) changingWith(cmd *cobra.Command, needsQuorum func() bool, do changeFunc) *cobra.Command {
	g.addDryRun(cmd)
	return g.guardedVerb(cmd, func(ctx context.Context, p *project, names []string) error {
		if err := p.awaitRollout(ctx, needsQuorum()); err != nil {
			return err
		}

		chosen, err := p.chosen(names)
		if err != nil {
			return err
		}
		order, err := p.graph(ctx)
		if err != nil {
			return err
		}
		wasEmpty := len(p.services) == 0
		err = do(ctx, p, chosen, order)
		if err == nil && wasEmpty {
			p.noteIfNotDeployed()
		}
		return err
	})
}

func (g *global) newStopCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stop [OPTIONS] [SERVICE...]",
		Short: "Stop services without removing them",
		Long: `Stop services, dependents first. They keep their data, their logs and their
number of replicas. They stay stopped, even after a reboot, until you start or
deploy them.`,
		Example: "  minictl compose stop worker",
	}

	timeout := addTimeout(cmd)
	return g.changing(cmd, func(ctx context.Context, p *project, chosen []service, order graph) error {
		if err := checkTimeout(chosen, timeout()); err != nil {
			return err
		}
		stop := newOperation(api.VerbStop, chosen, order)
		stop.timeout = timeout()
		return stop.run(ctx, p)
	})
}

func (g *global) newStartCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "start [OPTIONS] [SERVICE...]",
		Short: "Start services that have stopped",
		Long: `Start services that have stopped, and those that they depend on. A one-shot
service, such as a migration, runs again only if you name it.`,
		Example: "  minictl compose start worker",
	}

	return g.changing(cmd, func(ctx context.Context, p *project, chosen []service, order graph) error {
		// Unlike the other verbs, start cannot reach its goal without a service.
		if err := p.checkDeployed(); err != nil {
			return err
		}
		for _, name := range cmd.Flags().Args() {
			if _, err := p.service(name); err != nil {
				return err
			}
		}

		all := closure(chosen, p.services, func(in, other service) bool { return order.edge(in, other) != nil })
		start := newOperation(api.VerbStart, all, order)
		if cmd.Flags().NArg() > 0 {
			start.Named = fullNamesOf(chosen)
		}
		return start.run(ctx, p)
	})
}

func (g *global) newRestartCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restart [OPTIONS] [SERVICE...]",
		Short: "Restart the containers of services, one replica at a time",
		Long: `Restart the containers of services, one replica at a time. They keep their files
and their settings. To apply changes to the compose files, use minictl deploy.
For new containers, use minictl service restart. A one-shot service runs again
only if you name it.`,
		Example: "  minictl compose restart web",
	}

	timeout := addTimeout(cmd)
	noDeps := cmd.Flags().Bool("no-deps", false, "Don't restart the services that depend on these with restart: true")
	return g.changing(cmd, func(ctx context.Context, p *project, chosen []service, order graph) error {
		var named []service
		if cmd.Flags().NArg() > 0 {
			named = chosen
		}

		all := closure(chosen, p.services, func(in, other service) bool {
			d := order.edge(other, in)
			return !*noDeps && d != nil && d.Restart && !other.isStopped()
		})
		all = slices.DeleteFunc(all, func(s service) bool {
			isLeftOut := s.IsOneShot() && !s.among(named) && !s.isStopped()
			if isLeftOut && !api.Scheduled(&s.Service.Spec) {
				fmt.Fprintf(p.c.Err, "%s is a one-shot service, and is left out. To run it again:\n  %s restart %[1]s\n", s.name, p.command())
			}
			return isLeftOut
		})
		if err := errors.Join(checkNotScheduled(named), checkTimeout(all, timeout())); err != nil {
			return err
		}

		restart := newOperation(api.VerbRestart, all, order)
		restart.Named, restart.timeout = fullNamesOf(named), timeout()
		return restart.run(ctx, p)
	})
}

// checkNotScheduled refuses the restart of a scheduled job.
func checkNotScheduled(services []service) error {
	for _, s := range services {
		if api.Scheduled(&s.Service.Spec) {
			return fmt.Errorf("%s runs by its schedule. To run it now: minictl service trigger %s", s.name, s.Service.Spec.Name)
		}
	}
	return nil
}
