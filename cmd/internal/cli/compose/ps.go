package compose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/jobs"
	"github.com/minictl/minictl/cmd/internal/cli/route"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

type psOptions struct {
	console.ListOptions
	all, orphans, services bool
	exits                  bool
	filter                 string
	statuses               []string
}

func (g *global) newPsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ps [OPTIONS] [SERVICE...]",
		Short:   "List the replicas on all hosts",
		Example: "  minictl compose ps\n  minictl compose ps -a --format json web\n  minictl compose ps --exits web",
	}

	var o psOptions
	fs := cmd.Flags()
	fs.BoolVarP(&o.all, "all", "a", false, "Also show stopped replicas and one-off containers")
	fs.BoolVar(&o.exits, "exits", false, "List the last week's crashes instead, each with its last lines")
	fs.StringVar(&o.filter, "filter", "", "Filter by a property: status=STATUS")
	fs.StringVar(&o.Format, "format", "", console.FormatHelp)
	fs.BoolVar(&o.NoTrunc, "no-trunc", false, "Don't truncate output")
	fs.BoolVar(&o.orphans, "orphans", true, "Include services that are no longer in the compose files")
	fs.BoolVarP(&o.Quiet, "quiet", "q", false, "Only display the containers' IDs")
	fs.BoolVar(&o.services, "services", false, "Only display the services' names")
	fs.StringArrayVar(&o.statuses, "status", nil, "Filter by status: paused, restarting, removing, running, dead, created or exited")
	for _, other := range []string{"filter", "quiet", "services", "status"} {
		cmd.MarkFlagsMutuallyExclusive("exits", other)
	}

	return g.quickVerb(cmd, func(ctx context.Context, p *project, names []string) error { return p.ps(ctx, names, o) })
}

func (p *project) ps(ctx context.Context, names []string, o psOptions) error {
	if status, ok := strings.CutPrefix(o.filter, "status="); ok {
		o.statuses = append(o.statuses, status)
	} else if o.filter != "" {
		return fmt.Errorf("invalid --filter %q: use status=STATUS", o.filter)
	}

	services, err := p.named(names)
	if !o.orphans {
		services, err = p.chosen(names)
	}
	if err != nil {
		return err
	}
	if o.exits {
		return p.listExits(ctx, services, o.Format)
	}
	scheduled := ask(func() ([]api.ScheduledJob, error) { return p.scheduledJobs(ctx, services, o) })
	rows, err := p.rows(ctx, services, o)
	if err != nil {
		return err
	}

	if o.all {
		rows = append(rows, p.oneOffsOf(ctx, names, o.statuses)...)
	}

	if o.Quiet || o.services {
		var lines []string
		for _, row := range rows {
			if !o.Quiet {
				lines = append(lines, row.Service())
			} else if row.r.id() != "" {
				lines = append(lines, row.r.id())
			}
		}
		return writeLines(p.c.Out, lines)
	}

	p.noteIfNotDeployed()
	err = p.c.List(o.ListOptions, "", func(out io.Writer, format string) error {
		f := formatter.Context{Output: out, Format: tableOr(format, psTable)}
		return console.WriteRows(f, psHeader(), rows, func(r *psRow) *psRow { return r })
	}, "COMMAND", "CREATED", "IMAGE")
	if err != nil || o.Format != "" {
		return err
	}

	p.pointToExits(rows)

	var specs []swarm.ServiceSpec
	for _, s := range services {
		specs = append(specs, s.Service.Spec)
	}
	listed, err := scheduled()
	return errors.Join(err, jobs.Write(p.c, listed), route.Show(ctx, p.c, p.cl, specs))
}

// scheduledJobs returns the jobs among some services, if they are to be shown below the table.
func (p *project) scheduledJobs(ctx context.Context, services []service, o psOptions) ([]api.ScheduledJob, error) {
	isTable := o.Format == "" && !o.Quiet && !o.services
	if !isTable || !slices.ContainsFunc(services, func(s service) bool { return api.Scheduled(&s.Service.Spec) }) {
		return nil, nil
	}
	all, err := p.cluster.Jobs(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the scheduled jobs: %w", err)
	}
	return slices.DeleteFunc(all, func(job api.ScheduledJob) bool {
		return !slices.ContainsFunc(services, func(s service) bool { return s.Service.Spec.Name == job.Service })
	}), nil
}

// followVolumes puts each replica that has ended on the host of its volumes, where it would start. They may have moved since.
func (p *project) followVolumes(ctx context.Context, replicas []replica) error {
	mayHaveMoved := func(r replica) bool {
		container := r.task.Spec.ContainerSpec
		return api.TaskEnded(r.task) && !r.service.isGlobal() && container != nil && len(container.Mounts) > 0
	}
	if !slices.ContainsFunc(replicas, mayHaveMoved) {
		return nil
	}
	bindings, err := p.cluster.Bindings(ctx, nil)
	if err != nil {
		return err
	}
	nodes, err := p.nodes(ctx)
	if err != nil {
		return err
	}

	for i, r := range replicas {
		name := r.service.Service.Spec.Name + "." + strconv.Itoa(r.index)
		binding := xslices.Find(bindings, func(b *api.Binding) bool { return b.Replica == name && b.Status == api.Bound && !b.IsDirectory() })
		if binding != nil && mayHaveMoved(r) {
			replicas[i].host = hostOf(asHosts(nodes), swarm.Task{NodeID: binding.NodeID})
		}
	}
	return nil
}

// rows returns the replicas that the options ask for, each with what its host knows of its container.
func (p *project) rows(ctx context.Context, services []service, o psOptions) ([]*psRow, error) {
	replicas, err := p.replicas(ctx, services)
	if err != nil {
		return nil, err
	}
	if !o.all && len(o.statuses) == 0 {
		replicas = slices.DeleteFunc(replicas, func(r replica) bool { return api.TaskEnded(r.task) })
	}
	if err := p.followVolumes(ctx, replicas); err != nil {
		return nil, err
	}

	var rows []*psRow
	isForPeople := o.Format == "" || o.Format == formatter.TableFormatKey
	for _, r := range replicas {
		rows = append(rows, &psRow{project: p.name, r: r, trunc: !o.NoTrunc, isForPeople: isForPeople})
	}

	hosts := hostsOf(replicas)
	p.warnOfDown(hosts, "what its replicas do is not known")
	err = p.onHosts(hosts, func(h host, cl *client.Client) error {
		list, err := cl.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: p.filter()})
		for _, row := range rows {
			if i := slices.IndexFunc(list.Items, func(c container.Summary) bool { return c.ID == row.r.id() }); i >= 0 && row.r.host == h {
				row.c = list.Items[i]
			}
		}
		return err
	})
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil { // the cluster's own record has to do
		p.c.Warn([]string{p.c.Explain(err)})
	}

	return slices.DeleteFunc(rows, func(r *psRow) bool { return len(o.statuses) > 0 && !slices.Contains(o.statuses, r.State()) }), nil
}
