package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
	"github.com/minictl/minictl/runtime/wait"
)

// releaseTime is how long hosts get to remove the containers of replicas that have ended.
const releaseTime = 30 * time.Second

// labelServiceID is docker's label on the container of a replica.
const labelServiceID = "com.docker.swarm.service.id"

type downOptions struct {
	volumes, orphans bool
	yes, skipCopy    bool
	images           string
	timeout          *int
}

// addDataFlags adds the flags that go with -v.
func (o *downOptions) addDataFlags(fs *pflag.FlagSet) {
	fs.BoolVarP(&o.yes, "yes", "y", false, "With -v, do not ask before deleting volumes")
	fs.BoolVar(&o.skipCopy, "skip-copy", false, "With -v, take no last copy of the volumes that you have copied")
}

func (g *global) newDownCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "down [OPTIONS] [SERVICE...]",
		Short: "Remove the services and networks, on all hosts",
		Long: `Remove the services, dependents first, and then the networks, secrets, configs
and release history. Volumes are kept unless you add -v. If you name services,
only they and their dependents are removed.

At a terminal, -v asks first. Volumes that you have copied get a last copy,
which stays. So do the stored variables, unless the stack is a preview.`,
		Example: "  minictl compose down\n  minictl compose -p shop down -v --rmi local",
	}

	var o downOptions
	g.addDryRun(cmd)
	timeout, fs := addTimeout(cmd), cmd.Flags()
	fs.BoolVarP(&o.volumes, "volumes", "v", false, "Remove the project's named and anonymous volumes on all hosts, except external ones")
	fs.BoolVar(&o.volumes, "volume", false, "") // docker compose takes this spelling too
	_ = fs.MarkHidden("volume")
	fs.BoolVar(&o.orphans, "remove-orphans", false, "Also remove one-off containers, and services not in the compose files")
	fs.StringVar(&o.images, "rmi", "", `Remove the services' images on all hosts: "all", or "local" for those without a name in the files`)
	o.addDataFlags(fs)

	return g.guardedVerb(cmd, func(ctx context.Context, p *project, names []string) error {
		if !slices.Contains([]string{"", "local", "all"}, o.images) {
			return fmt.Errorf("invalid --rmi option %q: use local or all", o.images)
		}

		o.timeout, o.orphans = timeout(), o.orphans || p.model != nil && p.model.RemoveOrphans
		return p.down(ctx, names, o)
	})
}

func (p *project) down(ctx context.Context, names []string, o downOptions) error {
	order, err := p.graph(ctx)
	if err != nil {
		return err
	}
	going, err := p.chosen(names)
	if err != nil {
		return err
	}
	if len(names) > 0 && len(going) == 0 { // the rest of the project is not meant
		if _, err := p.cluster.CurrentStack(ctx, p.name); err != nil {
			return err
		}
		fmt.Fprintf(p.c.Err, "Not deployed: %s\n", strings.Join(names, ", "))
		return nil
	}

	if o.orphans {
		going = append(going, slices.DeleteFunc(p.orphans(), func(s service) bool { return s.among(going) })...)
	}
	if len(names) > 0 {
		going = closure(going, p.services, func(in, other service) bool { return order.edge(other, in) != nil })
	}
	staying := slices.DeleteFunc(slices.Clone(p.services), func(s service) bool { return s.among(going) })

	if len(p.services) == 0 { // volumes, or what an interrupted down has left, may still be there
		fmt.Fprintf(p.c.Err, "Project %s has no services: see minictl compose ls -a\n", p.name)
	}
	if len(names) == 0 && len(staying) > 0 {
		p.c.Warn([]string{fmt.Sprintf("the files lack %s, or its profile is off, so it stays with the networks. To remove all: "+
			"minictl compose -p %s down", strings.Join(namesOf(staying), " and "), p.name)})
	}

	r := removal{downOptions: o, services: going, all: len(staying) == 0}
	if ctx, err = p.approve(ctx, r); err != nil {
		return err
	}
	if err := p.removeServices(ctx, going, r.all, order, o.timeout); err != nil {
		return err
	}
	if err := p.takeLastCopies(ctx, r); err != nil {
		return err
	}
	if r.all {
		err = errors.Join(p.removeOneOffs(ctx, o.orphans), p.removeShared(ctx))
	}
	return errors.Join(err, p.removeImages(ctx, going, staying, o.images), p.removeData(ctx, r))
}

// removeServices returns once their containers are gone. If they are all, a deploy that is under way ends first.
func (p *project) removeServices(ctx context.Context, services []service, all bool, order graph, timeout *int) error {
	err := checkTimeout(services, timeout)
	switch {
	case err != nil:
	case all:
		err = p.forget(ctx, false)
	default:
		err = p.settle(ctx)
	}
	if err != nil {
		return err
	}

	c := change{startStatus: "Removing", doneStatus: "Removed", stopsReplicas: true, timeout: timeout, begin: func(ctx context.Context, s service) error {
		_, err := p.cl.ServiceRemove(ctx, s.Service.ID, client.ServiceRemoveOptions{})
		return unlessGone(err)
	}}
	if err := p.applyChange(ctx, services, order, c); err != nil {
		return err
	}

	hosts, err := p.hosts(ctx)
	if err != nil {
		return err
	}
	return p.onHosts(hosts, func(_ host, cl *client.Client) error { return p.awaitContainers(ctx, cl) })
}

// removeData removes the volumes if that is asked for. With all of them, the cluster forgets where the project was.
func (p *project) removeData(ctx context.Context, r removal) error {
	if !r.volumes {
		return nil
	}
	c, err := p.claimToRemove(ctx, r)
	if err != nil {
		return err
	}
	if err := p.removeVolumes(ctx, c); err != nil || !r.all {
		return err
	}
	return p.forget(ctx, true)
}

func (p *project) claimToRemove(ctx context.Context, r removal) (c claim, err error) {
	c = p.claimOf(r.services, r.all)
	if p.model != nil {
		c.only, err = p.inFiles(ctx, r.services)
	}
	return c, err
}

// orphans returns the services that the files no longer have.
func (p *project) orphans() []service {
	return slices.DeleteFunc(slices.Clone(p.services), func(s service) bool { return p.model == nil || p.declares(s.name) })
}

// forget ends the project's rollout and history.
func (p *project) forget(ctx context.Context, site bool) error {
	if p.dryRun {
		return nil
	}
	return p.cluster.StackRemove(ctx, p.name, site)
}

// removeShared removes what the services had in common.
func (p *project) removeShared(ctx context.Context) error {
	secrets, err := p.cl.SecretList(ctx, client.SecretListOptions{Filters: p.filter()})
	errs := []error{err}
	for _, s := range secrets.Items {
		errs = append(errs, p.remove("Secret "+s.Spec.Name, func() error {
			_, err := p.cl.SecretRemove(ctx, s.ID, client.SecretRemoveOptions{})
			return err
		}))
	}

	configs, err := p.cl.ConfigList(ctx, client.ConfigListOptions{Filters: p.filter()})
	errs = append(errs, err)
	for _, c := range configs.Items {
		errs = append(errs, p.remove("Config "+c.Spec.Name, func() error {
			_, err := p.cl.ConfigRemove(ctx, c.ID, client.ConfigRemoveOptions{})
			return err
		}))
	}

	networks, err := p.cl.NetworkList(ctx, client.NetworkListOptions{Filters: p.filter()})
	errs = append(errs, err)
	for _, n := range networks.Items {
		errs = append(errs, p.remove("Network "+n.Name, func() error {
			_, err := p.cl.NetworkRemove(ctx, n.ID, client.NetworkRemoveOptions{})
			return err
		}))
	}

	schedules, err := xcopies.Plan(ctx, p.cluster, p.name, nil, nil)
	for _, c := range schedules {
		errs = append(errs, p.remove("Schedule of copies for "+c.Volume, func() error { return c.Apply(ctx, p.cluster) }))
	}
	return errors.Join(append(errs, err)...)
}

// remove removes one thing, unless this is a dry run, and says so.
func (p *project) remove(what string, do func() error) error {
	if !p.dryRun {
		if err := unlessGone(do()); err != nil {
			return fmt.Errorf("%s stays: %w", what, err)
		}
	}

	p.report(what, "Removed")
	return nil
}

func unlessGone(err error) error {
	if errdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// awaitContainers returns once a host has removed the containers of the services that are gone. They hold their volumes and images.
func (p *project) awaitContainers(ctx context.Context, cl *client.Client) error {
	remains := func(id string) bool {
		return id != "" && !slices.ContainsFunc(p.services, func(s service) bool { return s.Service.ID == id })
	}

	for began := time.Now(); !p.dryRun && time.Since(began) < releaseTime; {
		list, err := cl.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: p.filter()})
		if err != nil || !slices.ContainsFunc(list.Items, func(c container.Summary) bool { return remains(c.Labels[labelServiceID]) }) {
			return err
		}
		if !wait.Sleep(ctx, lookEvery) {
			return ctx.Err()
		}
	}
	return nil // what they hold says so when it is removed
}

func (g *global) newRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rm [OPTIONS] [SERVICE...]",
		Short:   "Remove services that have stopped",
		Example: "  minictl compose rm -sf worker",
	}

	fs := cmd.Flags()
	var force bool
	console.AddForceFlag(fs, &force)
	stop := fs.BoolP("stop", "s", false, "Also stop and remove running services")
	volumes := fs.BoolP("volumes", "v", false, "Remove their anonymous volumes")
	fs.BoolP("all", "a", false, "") // docker compose ignores it too
	_ = fs.MarkHidden("all")

	return g.changing(cmd, func(ctx context.Context, p *project, chosen []service, order graph) error {
		chosen = slices.DeleteFunc(chosen, func(s service) bool { return !*stop && !s.isIdle() })
		if len(chosen) == 0 {
			fmt.Fprintln(p.c.Err, "No stopped services. With -s, those that run are removed too.")
			return nil
		}

		if ok, err := p.c.Confirm(ctx, force, "Going to remove "+strings.Join(namesOf(chosen), ", ")); !ok {
			return err
		}
		if err := p.removeServices(ctx, chosen, false, order, nil); err != nil || !*volumes {
			return err
		}

		c := p.claimOf(chosen, false)
		c.names = nil
		return p.removeVolumes(ctx, c)
	})
}
