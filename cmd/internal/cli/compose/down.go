package compose

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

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
only they and their dependents are removed. If other projects use them, those
have to be named with --confirm, and their networks stay.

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

	if err := checkTimeout(going, o.timeout); err != nil {
		return err
	}

	down := newOperation(api.VerbDown, going, order)
	down.timeout = o.timeout
	down.Removal = &api.Removal{All: len(staying) == 0, OneOffs: o.orphans, SkipCopy: o.skipCopy}
	if o.images != "" {
		down.Removal.Images = p.imagesOf(going, staying, o.images == "local")
	}
	if o.volumes {
		if down.Removal.Volumes, err = p.volumesToRemove(ctx, going, down.Removal.All); err != nil {
			return err
		}
	}
	if ctx, err = p.approve(ctx, going, *down.Removal, o.yes); err != nil {
		return err
	}
	return down.run(ctx, p)
}

// orphans returns the services that the files no longer have.
func (p *project) orphans() []service {
	return slices.DeleteFunc(slices.Clone(p.services), func(s service) bool { return p.model == nil || p.declares(s.name) })
}

func unlessGone(err error) error {
	if errdefs.IsNotFound(err) {
		return nil
	}
	return err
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

		down := newOperation(api.VerbDown, chosen, order)
		down.Removal = &api.Removal{SkipCopy: true}
		if *volumes {
			anonymous := p.volumesOf(chosen, false)
			anonymous.Names = nil
			down.Removal.Volumes = &anonymous
		}
		return down.run(ctx, p)
	})
}
