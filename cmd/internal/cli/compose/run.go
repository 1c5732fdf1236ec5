package compose

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli/streams"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/container"
	"github.com/minictl/minictl/cmd/internal/cli/deploy"
)

func (g *global) newRunCommand() *cobra.Command {
	var o runOptions
	cmd := &cobra.Command{
		Use:   "run [OPTIONS] SERVICE [COMMAND] [ARG...]",
		Short: "Run a one-off command in a new container of a service, on the host with its data",
		Long: `Run a command in a new container with a service's image, variables, secrets,
networks and mounts. These come from the last successful release, or from the
compose files if the service is not deployed. The container gets none of the
service's traffic.

With --rm and without -d, the container is stopped if this command is killed or
loses its connection.`,
		Example: `  minictl compose run --rm web ./manage.py shell
  minictl compose run --rm -T db pg_dump -h db shop > shop.sql`,
		Args:              console.AtLeast(1),
		ValidArgsFunction: complete.First(1, g.completeServices),
	}

	o.addFlags(cmd)
	return g.guardedVerb(cmd, func(ctx context.Context, p *project, args []string) error {
		req, err := o.request(cmd.Flags(), p, args[1:])
		if err != nil {
			return err
		}

		if o.removeOrphans && p.declares(args[0]) {
			if err := p.removeOrphans(ctx); err != nil {
				return err
			}
		}

		created, err := p.aside(o.quiet || o.quietBuild || o.quietPull).createOneOff(ctx, args[0], o, req)
		if err != nil {
			return err
		}
		defer created.Close()
		return p.runOneOff(ctx, req, created, o.quiet)
	})
}

// removeOrphans removes the services that the files no longer have, and what earlier runs have left.
func (p *project) removeOrphans(ctx context.Context) error {
	p.removeExitedOneOffs(ctx)
	if len(p.orphans()) == 0 {
		return nil
	}
	order, err := p.graph(ctx)
	if err != nil {
		return err
	}
	down := newOperation(api.VerbDown, p.orphans(), order)
	down.Removal = &api.Removal{}
	if err := down.run(ctx, p); err != nil {
		return err
	}
	return p.refresh(ctx)
}

// aside returns the project with standard error for its output, or none. Standard output is the one-off's.
func (p *project) aside(quiet bool) *project {
	out, g, c := *p, *p.global, *p.c
	out.global, g.c, c.Out = &g, &c, c.Err
	if quiet || p.progress == "quiet" {
		c.Out = streams.NewOut(io.Discard)
	}
	return &out
}

// createOneOff starts what a service depends on, and has the cluster create the container.
func (p *project) createOneOff(ctx context.Context, name string, o runOptions, req api.OneOff) (created *clusterapi.OneOff, err error) {
	s, err := p.service(name)
	deployed, renews := err == nil, o.build || o.pull == types.PullPolicyAlways
	switch {
	case deployed:
		name, req.Service = s.name, s.Service.Spec.Name
	case !p.declares(name):
		return nil, err
	}
	if renews && !p.declares(name) {
		return nil, fmt.Errorf("--build and --pull always need the files of %s: change to its folder, or name them with -f", name)
	}

	// Selecting the service turns its profile on, and excuses other services' missing env files.
	needsFiles := !deployed || renews
	if p.declares(name) && (needsFiles || !slices.Contains(p.model.ServiceNames(), name)) {
		if p.model, err = p.model.With(ctx, []string{name}); err != nil {
			return nil, err
		}
	}
	if p.declares(name) {
		if err := p.model.CheckManualRun(name); err != nil {
			return nil, err
		}
	}
	if !o.noDeps {
		if err := p.startDependencies(ctx, name); err != nil {
			return nil, err
		}
	}

	create := func(files *api.OneOffFiles) (err error) {
		req.Files = files
		created, err = p.cluster.OneOff(ctx, req)
		return err
	}
	if !needsFiles {
		err = create(nil)
	} else {
		req.Service = p.model.FullName(name)
		err = deploy.OneOff{Project: p.model, Service: name, Build: o.build, Pull: o.pull}.Prepare(ctx, p.c, create)
	}
	return created, err
}

// startDependencies starts those that are stopped, and deploys those that the cluster lacks. It changes none that runs.
func (p *project) startDependencies(ctx context.Context, name string) error {
	order, err := p.graph(ctx)
	if err != nil {
		return err
	}

	var needed []service
	var missing []string
	if s, err := p.service(name); err == nil {
		needed = closure([]service{s}, p.services, func(in, other service) bool { return order.edge(in, other) != nil })
	}
	if p.declares(name) {
		err = p.model.Model().ForEachService([]string{name}, func(dependency string, config *types.ServiceConfig) error {
			if config.Deploy != nil && config.Deploy.Labels[api.LabelPreStartOf] == name {
				return nil // as in compose, a one-off has no pre_start hooks
			}
			if s, err := p.service(dependency); err != nil && dependency != name {
				missing = append(missing, dependency)
			} else if err == nil && !s.among(needed) {
				needed = append(needed, s)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}

	needsNoStart := func(s service) bool {
		return s.name == name || s.Service.Spec.Labels[api.LabelPreStartOf] == name || !s.isStopped()
	}
	if stopped := slices.DeleteFunc(needed, needsNoStart); len(stopped) > 0 {
		if err := newOperation(api.VerbResume, stopped, order).run(ctx, p); err != nil {
			return err
		}
	}
	missing = slices.DeleteFunc(missing, p.isAwaitedByDeployed) // such a migration is the business of that service's deploys
	if len(missing) == 0 {
		return nil
	}

	files := p.model.Options()
	files.Profiles = p.model.Model().Profiles // with those of the service
	return deploy.Only(ctx, p.c, files, missing)
}

// isAwaitedByDeployed reports whether the files make a deployed service wait for the completion of the named one.
func (p *project) isAwaitedByDeployed(name string) bool {
	return slices.ContainsFunc(p.services, func(s service) bool {
		return p.model.Model().AllServices()[s.name].DependsOn[name].Condition == types.ServiceConditionCompletedSuccessfully
	})
}

// runOneOff starts the container, and stays with it.
func (p *project) runOneOff(ctx context.Context, req api.OneOff, created *clusterapi.OneOff, quiet bool) error {
	c := *p.c
	c.Warn(created.Warnings)
	if quiet {
		c.Out = streams.NewOut(io.Discard)
	}
	if !quiet && (!req.Remove || req.Detach || req.ServicePorts || len(req.Ports) > 0) {
		fmt.Fprintf(c.Err, "Container %.12s is on %s\n", created.Container, created.Host)
	}

	err := container.RunOneOff(ctx, &c, req, created.OneOffCreated)
	if err == nil { // it has ended, or the user has detached
		created.Release()
	}
	return err
}
