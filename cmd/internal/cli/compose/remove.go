package compose

import (
	"context"
	"time"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/wait"
)

// containerRemovalTimeout is how long hosts get to remove the containers of replicas that have ended.
const containerRemovalTimeout = 30 * time.Second

// labelServiceID is docker's label on the container of a replica.
const labelServiceID = "com.docker.swarm.service.id"

// Down does what compose down --remove-orphans does to a stack, without printing each step. The cluster also forgets the stack's home.
func Down(ctx context.Context, c *console.Console, name string) error {
	p, err := (&global{c: c, progress: "quiet"}).openNamed(ctx, name, nil)
	if err != nil {
		return err
	}
	if err := p.down(ctx, nil, downOptions{orphans: true}); err != nil {
		return err
	}
	const forgetSite = true
	return p.cluster.StackRemove(ctx, name, forgetSite)
}

// removeAndWait calls remove, and then waits for the containers of the stacks that write to a host's paths. Whatever the user starts
// next on those files, such as docker compose up, would otherwise be a second writer.
func removeAndWait(ctx context.Context, c *console.Console, names []string, remove func() error) error {
	var writers []*project
	for _, name := range names {
		p, err := (&global{c: c}).newProject(name, nil)
		if err != nil {
			continue // remove reports it
		}
		if stack, err := p.cluster.Stack(ctx, name); err == nil && stack.WritesHostPaths {
			writers = append(writers, p)
		}
	}

	if err := remove(); err != nil {
		return err
	}
	for _, p := range writers {
		hosts, err := p.hosts(ctx)
		if err != nil {
			return err
		}
		if err := p.onHosts(hosts, func(_ host, cl *client.Client) error { return awaitReplicasRemoved(ctx, cl, p.filter()) }); err != nil {
			return err
		}
	}
	return nil
}

// awaitReplicasRemoved returns once a host has no replica that matches a filter, or after containerRemovalTimeout.
func awaitReplicasRemoved(ctx context.Context, cl *client.Client, filter client.Filters) error {
	options := client.ContainerListOptions{All: true, Filters: filter.Add("label", labelServiceID)}
	for began := time.Now(); time.Since(began) < containerRemovalTimeout; {
		if list, err := cl.ContainerList(ctx, options); err != nil || len(list.Items) == 0 {
			return err
		}
		if !wait.Sleep(ctx, lookEvery) {
			return ctx.Err()
		}
	}
	return nil
}
