package compose

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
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
		return p.applyChange(ctx, chosen, order, p.stopping(timeout()))
	})
}

func (p *project) stopping(timeout *int) change {
	return change{startStatus: "Stopping", doneStatus: "Stopped", stopsReplicas: true, timeout: timeout, begin: func(ctx context.Context, s service) error {
		if s.isStopped() {
			return nil
		}
		return p.update(ctx, s, func(spec *swarm.ServiceSpec) { spec.Labels[api.LabelStopped] = "true" })
	}}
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
		start := p.starting()
		if cmd.Flags().NArg() > 0 {
			start.named = chosen
		}
		start.begin = func(ctx context.Context, s service) error {
			again := s.Stopped || s.among(start.named) && s.Completed > 0 && s.Running == 0
			if again && s.KeepsContainers {
				ctx = console.WithHeader(ctx, api.StartStoppedHeader, "true")
				return p.update(ctx, s, func(spec *swarm.ServiceSpec) { delete(spec.Labels, api.LabelStopped) })
			}
			return p.start(ctx, s, again)
		}
		return p.applyChange(ctx, all, order, start)
	})
}

// starting returns the change that lets stopped services run.
func (p *project) starting() change {
	begin := func(ctx context.Context, s service) error { return p.start(ctx, s, false) }
	return change{startStatus: "Starting", doneStatus: "Started", begin: begin}
}

// start lets a stopped service run. With renew, it gets new replicas of the very image that it has.
func (p *project) start(ctx context.Context, s service, renew bool) error {
	// An update that changes nothing ends the back-off. But it would make a job start over.
	awaitsRestart := len(s.Restarts) > 0 && !api.IsJob(s.Service.Spec)
	if !renew && !s.isStopped() && !awaitsRestart {
		return nil
	}

	return p.update(ctx, s, func(spec *swarm.ServiceSpec) {
		delete(spec.Labels, api.LabelStopped)
		if !renew {
			return
		}

		c, labels := spec.TaskTemplate.ContainerSpec, map[string]string{}
		n, _ := strconv.Atoi(c.Labels[api.LabelRestarts]) // most have none
		maps.Copy(labels, c.Labels)
		labels[api.LabelRestarts], c.Labels = strconv.Itoa(n+1), labels
	})
}

func (g *global) newRestartCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restart [OPTIONS] [SERVICE...]",
		Short: "Replace the replicas of services, one by one",
		Long: `Replace the replicas of services in a rolling update, with the same image and
settings. To apply changes to the compose files, use minictl deploy. A one-shot
service runs again only if you name it.`,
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
		return p.restart(ctx, all, named, order, timeout())
	})
}

// restart renews some services. Of the one-shots among them, only the named run again.
func (p *project) restart(ctx context.Context, all, named []service, order graph, timeout *int) error {
	for _, s := range named {
		if api.Scheduled(&s.Service.Spec) {
			return fmt.Errorf("%s runs by its schedule. To run it now: minictl service trigger %s", s.name, s.Service.Spec.Name)
		}
	}

	renews := func(s service) bool { return !s.isOneShot() || s.among(named) }
	for _, s := range all {
		if !renews(s) && !s.isStopped() && !api.Scheduled(&s.Service.Spec) {
			fmt.Fprintf(p.c.Err, "%s is a one-shot service, and is left out. To run it again:\n  %s restart %[1]s\n", s.name, p.command())
		}
	}
	all = slices.DeleteFunc(slices.Clone(all), func(s service) bool { return !renews(s) && !s.isStopped() })
	if err := checkTimeout(all, timeout); err != nil {
		return err
	}
	p.noteNewContainers(ctx, all)
	return p.applyChange(ctx, all, order, change{
		startStatus: "Restarting", doneStatus: "Started", timeout: timeout, named: named,
		begin: func(ctx context.Context, s service) error { return p.start(ctx, s, renews(s)) },
	})
}
