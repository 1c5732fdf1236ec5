package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
)

// oneOffs returns the containers that compose run has left on the hosts that are up, as rows of ps.
func (p *project) oneOffs(ctx context.Context) (rows []*psRow, err error) {
	hosts, err := p.hosts(ctx)
	if err != nil {
		return nil, err
	}

	var mu sync.Mutex
	err = p.onHosts(hosts, func(h host, cl *client.Client) error {
		list, err := cl.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: p.filter().Add("label", api.LabelComposeOneOff+"=True")})

		mu.Lock()
		defer mu.Unlock()
		for _, c := range list.Items {
			rows = append(rows, &psRow{project: p.name, r: asReplica(c, h), c: c})
		}
		if errdefs.IsNotImplemented(err) { // a witness
			return nil
		}
		return err
	})

	slices.SortFunc(rows, func(a, b *psRow) int { return strings.Compare(a.Name(), b.Name()) })
	return rows, err
}

func asReplica(c container.Summary, h host) replica {
	r := replica{host: h, service: service{name: c.Labels[api.LabelComposeService]}, oneOff: strings.Join(formatter.StripNamePrefix(c.Names), ",")}
	r.task.CreatedAt, r.task.Spec.ContainerSpec = time.Unix(c.Created, 0), &swarm.ContainerSpec{Image: c.Image}
	r.task.Status.ContainerStatus = &swarm.ContainerStatus{ContainerID: c.ID}
	return r
}

// removeOneOffs removes the containers of compose run if that is asked for. As in compose they stay otherwise, and may keep networks and
// volumes from being removed.
func (p *project) removeOneOffs(ctx context.Context, asked bool) error {
	rows, err := p.oneOffs(ctx)
	for _, row := range rows {
		what := fmt.Sprintf("Container %s on %s", row.Name(), row.Host())
		if !asked {
			p.c.Warn([]string{what + " is from compose run, and stays: --remove-orphans removes it"})
			continue
		}

		err = errors.Join(err, p.remove(what, func() error {
			cl, err := p.c.ClientOn(row.r.host.id)
			if err == nil {
				_, _ = cl.ContainerStop(ctx, row.c.ID, client.ContainerStopOptions{}) // the removal reports what is wrong
				_, err = cl.ContainerRemove(ctx, row.c.ID, client.ContainerRemoveOptions{Force: true})
			}
			return err
		}))
	}
	return err
}

// oneOffsOf returns those of the named services in the given states. Without names or states, any will do.
func (p *project) oneOffsOf(ctx context.Context, names, states []string) []*psRow {
	rows, err := p.oneOffs(ctx)
	if err != nil {
		p.c.Warn([]string{p.c.Explain(err)})
	}

	return slices.DeleteFunc(rows, func(r *psRow) bool {
		return len(names) > 0 && !slices.Contains(names, r.Service()) || len(states) > 0 && !slices.Contains(states, r.State())
	})
}
