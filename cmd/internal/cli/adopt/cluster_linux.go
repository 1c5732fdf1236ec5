package adopt

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/compose"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

// cluster is minictl's side of a move. It implements handover.Cluster.
type cluster struct {
	*server
	group *groupPlan // nil if the move is only undone
}

// Prepare implements handover.Cluster.
func (c *cluster) Prepare(ctx context.Context, move *adoption.Move) error {
	for _, n := range c.group.Networks {
		if _, err := c.client.NetworkCreate(ctx, n.Name, n.Options); err != nil && !errdefs.IsConflict(err) {
			return fmt.Errorf("create network %s: %w", n.Name, err)
		}
	}

	for _, options := range c.group.Volumes {
		created, err := c.client.VolumeCreate(ctx, options)
		if err != nil {
			return fmt.Errorf("create volume %s: %w", options.Name, err)
		}
		if i := slices.IndexFunc(move.Volumes, func(v adoption.Volume) bool { return v.Name == options.Name }); i >= 0 {
			move.Volumes[i].Dir = created.Volume.Mountpoint
			move.Volumes[i].Created = created.Volume.CreatedAt
		}
	}
	return c.copyImages(ctx)
}

// Deploy implements handover.Cluster. The projects start at the same time, as they would after a reboot.
func (c *cluster) Deploy(ctx context.Context) error {
	deploys, deployCtx := errgroup.WithContext(ctx)
	out := &sharedOutput{to: c.console.Out, isCanceled: func() bool { return deployCtx.Err() != nil }}
	for _, t := range c.group.deploys {
		own := c.consoleOn(out)
		deploys.Go(func() error { return t.Run(deployCtx, own) })
	}
	if err := deploys.Wait(); err != nil {
		return err
	}

	volumes, err := c.readVolumes(ctx)
	for _, v := range c.group.Move.Volumes {
		if host := volumes[v.Name].Elsewhere; host != "" {
			return fmt.Errorf("a replica has started on %s, without the data of volume %s: constrain its service to this host", host, v.Name)
		}
	}
	return err
}

// Remove implements handover.Cluster.
func (c *cluster) Remove(ctx context.Context, move *adoption.Move) error {
	// The projects may use each other, and go together. If this command has deployed them, neither their protection nor another user may
	// keep Docker from serving again.
	for _, name := range move.Projects {
		if c.group != nil {
			users, _ := clusterapi.New(c.client).StackUsers(ctx, name) // after an error, the removal says what is wrong
			for _, user := range users {
				ctx = requester.Confirming(ctx, user.Name)
			}
		}
		if stack, err := clusterapi.New(c.client).Stack(ctx, name); c.group != nil || err == nil && !stack.Policy.Protected {
			ctx = requester.Confirming(ctx, name)
		}
	}

	var removals errgroup.Group
	for _, name := range move.Projects {
		quiet := c.consoleOn(io.Discard)
		removals.Go(func() error { return compose.Down(ctx, quiet, name) })
	}

	// One project's network stays until the others have left it, so several projects need a second round, as does a failure.
	if removals.Wait() != nil || len(move.Projects) > 1 {
		for _, name := range move.Projects {
			if err := compose.Down(ctx, c.consoleOn(io.Discard), name); err != nil {
				return fmt.Errorf("remove the stack %s: %w", name, err)
			}
		}
	}
	return c.checkStopped(ctx, move)
}

// checkStopped returns an error if a container of a move's stacks runs on this host, or one that can write to its volumes.
func (c *cluster) checkStopped(ctx context.Context, move *adoption.Move) error {
	running, err := c.client.ContainerList(ctx, client.ContainerListOptions{})
	if err != nil {
		return err
	}
	writesVolume := func(m container.MountPoint) bool { return m.RW && move.HasVolume(m.Name) }
	for _, item := range running.Items {
		if slices.Contains(move.Projects, item.Labels[api.LabelStack]) || slices.ContainsFunc(item.Mounts, writesVolume) {
			return fmt.Errorf("minictl's container %s is still running", strings.TrimPrefix(item.Names[0], "/"))
		}
	}
	return nil
}

// consoleOn returns a console for the same daemon that writes to out. A console cannot be shared between goroutines.
func (s *server) consoleOn(out io.Writer) *console.Console {
	c := console.New(io.NopCloser(strings.NewReader("")), out, out)
	c.Daemon = s.console.Daemon
	c.Version = s.console.Version
	c.Debug = s.console.Debug
	return c
}

// sharedOutput lets several deploys print to one stream. Once one has failed, the others would only say that they were interrupted.
type sharedOutput struct {
	mu         sync.Mutex
	to         io.Writer
	isCanceled func() bool
}

// Write implements io.Writer.
func (o *sharedOutput) Write(text []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.isCanceled() {
		return len(text), nil
	}
	return o.to.Write(text)
}
