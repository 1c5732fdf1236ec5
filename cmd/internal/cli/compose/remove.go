package compose

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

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
		// Every removal waits for the containers of the services that are gone. This one has nothing else to do.
		down := newOperation(api.VerbDown, nil, nil)
		down.Removal = &api.Removal{}
		if err := down.run(ctx, p); err != nil {
			return err
		}
	}
	return nil
}
