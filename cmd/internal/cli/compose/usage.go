package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/docker/cli/cli/command/formatter/tabwriter"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/container"
)

func (g *global) newStatsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "stats [OPTIONS] [SERVICE...]",
		Short:   "Display the resource usage of the replicas on all hosts",
		Example: "  minictl compose stats\n  minictl compose stats --no-stream web",
	}

	show := container.AddStatsFlags(cmd.Flags(), g.c)
	return g.verb(cmd, func(ctx context.Context, p *project, names []string) error {
		if _, err := p.named(names); err != nil {
			return err
		}
		p.noteIfNotDeployed()
		return show(ctx, &everywhere{project: p, names: names})
	})
}

// everywhere shows the replicas of some services to stats as if they were the containers of one host.
type everywhere struct {
	*project
	names  []string
	warned bool
	known  sync.Map // the client of each container's host
}

// ContainerList returns the replicas' containers, with no more than their IDs.
func (e *everywhere) ContainerList(ctx context.Context, o client.ContainerListOptions) (out client.ContainerListResult, err error) {
	if err := e.refresh(ctx); err != nil {
		return out, err
	}
	services, err := e.named(e.names)
	if err != nil {
		return out, err
	}

	replicas, err := e.replicas(ctx, services)
	if !e.warned {
		e.warnOfDown(hostsOf(replicas), "its replicas are left out")
		e.warned = true
	}

	for _, r := range replicas {
		if r.checkContainer() != nil || !r.runs() && !o.All {
			continue
		}

		cl, err := e.c.ClientOn(r.host.id)
		if err != nil {
			return out, err
		}
		e.known.Store(r.id(), cl)
		out.Items = append(out.Items, mobycontainer.Summary{ID: r.id()})
	}
	return out, err
}

// ContainerStats asks the host of a container that ContainerList has returned.
func (e *everywhere) ContainerStats(ctx context.Context, id string, o client.ContainerStatsOptions) (client.ContainerStatsResult, error) {
	cl, _ := e.known.Load(id)
	return cl.(*client.Client).ContainerStats(ctx, id, o)
}

func (g *global) newTopCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "top [SERVICE...]",
		Short:   "Display the processes of the replicas on all hosts",
		Example: "  minictl compose top web",
	}
	return g.quickVerb(cmd, func(ctx context.Context, p *project, names []string) error {
		replicas, err := p.running(ctx, names)
		if err != nil {
			return err
		}

		tops := make([]client.ContainerTopResult, len(replicas))
		err = p.onReplicas(replicas, func(i int, cl *client.Client) (err error) {
			tops[i], err = cl.ContainerTop(ctx, replicas[i].id(), client.ContainerTopOptions{})
			return unlessGone(err)
		})

		w, headed := tabwriter.NewWriter(p.c.Out, 4, 1, 2, ' ', 0), false
		for i, top := range tops {
			for _, process := range top.Processes {
				if !headed {
					fmt.Fprintln(w, strings.Join(slices.Concat([]string{"SERVICE", "#"}, top.Titles), "\t"))
					headed = true
				}
				fmt.Fprintln(w, strings.Join(slices.Concat([]string{replicas[i].service.name, replicas[i].place()}, process), "\t"))
			}
		}
		p.noteIfNotDeployed()
		return errors.Join(err, w.Flush())
	})
}
