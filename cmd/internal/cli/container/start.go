package container

import (
	"context"
	"errors"
	"net/http"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/stream"
)

type startOptions struct {
	attach, interactive bool
	detachKeys          string
}

func newStartCommand(c *console.Console) *cobra.Command {
	var o startOptions
	cmd := &cobra.Command{
		Use:   "start [OPTIONS] CONTAINER [CONTAINER...]",
		Short: "Start one or more stopped containers",
		Example: `  minictl start web1 web2
  minictl start -ai bbox1`,
		Args:                  console.AtLeast(1),
		ValidArgsFunction:     complete.Containers(c, true),
		DisableFlagsInUseLine: true,
		RunE:                  func(cmd *cobra.Command, refs []string) error { return runStart(cmd, c, o, refs) },
	}

	cmd.Flags().BoolVarP(&o.attach, "attach", "a", false, "Attach STDOUT/STDERR and forward signals")
	cmd.Flags().BoolVarP(&o.interactive, "interactive", "i", false, "Attach container's STDIN")
	cmd.Flags().StringVar(&o.detachKeys, "detach-keys", "", "Override the key sequence for detaching a container")
	return cmd
}

// inspectFollowClient is what following an existing container needs.
type inspectFollowClient interface {
	followClient
	ContainerInspect(ctx context.Context, id string, o client.ContainerInspectOptions) (client.ContainerInspectResult, error)
}

// startDetached starts a container and prints the daemon's warnings. An attached start prints them only on a terminal, because its
// stderr is the container's.
func startDetached(ctx context.Context, cl followClient, c *console.Console, ref string) error {
	var header http.Header
	_, err := cl.ContainerStart(console.KeepHeader(ctx, &header), ref, client.ContainerStartOptions{})
	c.Warn(header.Values(api.WarningHeader))
	return err
}

// runStart starts containers without waiting. With -a or -i it follows a single container, as run does.
func runStart(cmd *cobra.Command, c *console.Console, o startOptions, refs []string) error {
	if !o.attach && !o.interactive {
		return startEach(cmd, c, refs, func(ctx context.Context, cl *client.Client, ref string) error {
			return startDetached(ctx, cl, c, ref)
		})
	}
	if len(refs) > 1 {
		return errors.New("you cannot start and attach multiple containers at once")
	}

	if err := stream.CheckDetachKeys(o.detachKeys); err != nil {
		return err
	}
	return onLastingContainerHost(cmd.Context(), c, cmd.Name(), refs[0], func(cl *client.Client, ref string) error {
		return startAttached(cmd.Context(), cl, c, o, ref)
	})
}

func startAttached(ctx context.Context, cl inspectFollowClient, c *console.Console, o startOptions, ref string) error {
	res, err := cl.ContainerInspect(ctx, ref, client.ContainerInspectOptions{})
	if err != nil {
		return console.Exit(exitDaemon, err)
	}

	ctr := res.Container
	stdin := o.interactive && ctr.Config.OpenStdin
	if err := checkTTY(c.In, stdin, ctr.Config.Tty); err != nil {
		return console.Exit(exitDaemon, err)
	}

	err = follow{id: ctr.ID, tty: ctr.Config.Tty, stdin: stdin, stdout: true, stderr: true,
		detachKeys: detachKeys(c, o.detachKeys), signals: !ctr.Config.Tty,
		removed: ctr.HostConfig != nil && ctr.HostConfig.AutoRemove}.run(ctx, cl, c)

	var unstarted errNotStarted
	if errors.As(err, &unstarted) {
		return startError(unstarted.error)
	}
	return err
}
