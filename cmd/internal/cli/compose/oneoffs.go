package compose

import (
	"context"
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

// removeExitedOneOffs is part of --remove-orphans in up and run. A container that stays does not fail those commands.
func (p *project) removeExitedOneOffs(ctx context.Context) {
	for _, row := range p.oneOffsOf(ctx, nil, []string{string(container.StateExited)}) {
		subject := fmt.Sprintf("Container %s on %s", row.Name(), row.Host())
		cl, err := p.c.ClientOn(row.r.host.id)
		if err == nil {
			_, err = cl.ContainerRemove(ctx, row.c.ID, client.ContainerRemoveOptions{Force: true})
		}
		if unlessGone(err) != nil {
			p.c.Warn([]string{fmt.Sprintf("%s stays: %v", subject, err)})
		} else {
			p.report(subject, "Removed")
		}
	}
}

// execTarget returns a running replica or, as in compose, a container of run -d if the service is not deployed or is stopped.
func (p *project) execTarget(ctx context.Context, name string, index int) (replica, error) {
	s, err := p.service(name)
	if index == 0 && (err != nil || s.isIdle()) {
		if rows := p.oneOffsOf(ctx, []string{name}, []string{string(container.StateRunning)}); len(rows) > 0 {
			return rows[0].r, nil
		}
	}
	return p.runningReplica(ctx, name, index)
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
