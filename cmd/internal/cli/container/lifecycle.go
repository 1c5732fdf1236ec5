package container

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// stopOptions are the flags of stop and restart.
type stopOptions struct {
	signal     string
	seconds    int
	oldSeconds int
}

// add registers the flags. The returned function yields the timeout in seconds, or nil for the container's default.
func (o *stopOptions) add(cmd *cobra.Command) func() (*int, error) {
	fs := cmd.Flags()
	fs.StringVarP(&o.signal, "signal", "s", "", "Signal to send to the container")
	fs.IntVarP(&o.seconds, "timeout", "t", 0, "Seconds to wait before killing the container")
	fs.IntVar(&o.oldSeconds, "time", 0, "Seconds to wait before killing the container")
	_ = fs.MarkHidden("time") // docker's older spelling

	return func() (*int, error) {
		switch now, old := fs.Changed("timeout"), fs.Changed("time"); {
		case now && old:
			return nil, errors.New("conflicting options: cannot specify both --timeout and --time")
		case now:
			return &o.seconds, nil
		case old:
			return &o.oldSeconds, nil
		}
		return nil, nil
	}
}

// newStopCommand returns minictl stop. Without a timeout flag, the daemon uses the container's --stop-timeout.
func newStopCommand(c *console.Console) *cobra.Command {
	var o stopOptions
	cmd := each("stop [OPTIONS] CONTAINER [CONTAINER...]", "Stop one or more running containers",
		"  minictl stop web1\n  minictl stop -t 30 db", complete.Containers(c, false))
	seconds := o.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, refs []string) error {
		t, err := seconds()
		if err != nil {
			return err
		}
		return stopEach(cmd, c, refs, func(ctx context.Context, cl *client.Client, ref string) error {
			_, err := cl.ContainerStop(ctx, ref, client.ContainerStopOptions{Signal: o.signal, Timeout: t})
			return err
		})
	}
	return cmd
}

func newRestartCommand(c *console.Console) *cobra.Command {
	var o stopOptions
	cmd := each("restart [OPTIONS] CONTAINER [CONTAINER...]", "Restart one or more containers",
		"  minictl restart web1", complete.Containers(c, true))
	seconds := o.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, refs []string) error {
		t, err := seconds()
		if err != nil {
			return err
		}
		return startEach(cmd, c, refs, func(ctx context.Context, cl *client.Client, ref string) error {
			_, err := cl.ContainerRestart(ctx, ref, client.ContainerRestartOptions{Signal: o.signal, Timeout: t})
			return err
		})
	}
	return cmd
}

func newKillCommand(c *console.Console) *cobra.Command {
	var signal string
	cmd := each("kill [OPTIONS] CONTAINER [CONTAINER...]", "Kill one or more running containers",
		"  minictl kill web1\n  minictl kill -s HUP web1", complete.Containers(c, false))
	cmd.Flags().StringVarP(&signal, "signal", "s", "", "Signal to send to the container")
	cmd.RunE = func(cmd *cobra.Command, refs []string) error {
		return stopEach(cmd, c, refs, func(ctx context.Context, cl *client.Client, ref string) error {
			_, err := cl.ContainerKill(ctx, ref, client.ContainerKillOptions{Signal: signal})
			return err
		})
	}
	return cmd
}

// newRemoveCommand returns minictl rm. With -f a missing container is not an error, so cleanup scripts can run twice.
func newRemoveCommand(c *console.Console) *cobra.Command {
	var o client.ContainerRemoveOptions
	cmd := each("rm [OPTIONS] CONTAINER [CONTAINER...]", "Remove one or more containers",
		"  minictl rm web1\n  minictl rm -f $(minictl ps -aq)", complete.Containers(c, true))
	fs := cmd.Flags()
	fs.BoolVarP(&o.Force, "force", "f", false, "Force the removal of a running container (uses SIGKILL)")
	fs.BoolVarP(&o.RemoveVolumes, "volumes", "v", false, "Remove anonymous volumes associated with the container")
	fs.BoolVarP(&o.RemoveLinks, "link", "l", false, "Remove the specified link")

	cmd.RunE = func(cmd *cobra.Command, refs []string) error {
		return c.EachAtOnce(cmd.Context(), refs, "remove containers", func(ctx context.Context, ref string) error {
			err := onContainerHost(ctx, c, ref, func(cl *client.Client, ref string) error {
				_, err := cl.ContainerRemove(ctx, ref, o)
				return err
			})
			if o.Force && errdefs.IsNotFound(err) {
				return console.Quiet(err)
			}
			return err
		})
	}
	return cmd
}

func newRenameCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:                   "rename CONTAINER NEW_NAME",
		Short:                 "Rename a container",
		Example:               "  minictl rename bbox1 client1",
		Args:                  console.Exactly(2),
		ValidArgsFunction:     complete.Then(complete.Containers(c, true), complete.None),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			if strings.TrimSpace(args[1]) == "" {
				return errors.New("the new name is empty")
			}
			_, err := cl.ContainerRename(ctx, args[0], client.ContainerRenameOptions{NewName: args[1]})
			return err
		}),
	}
}

func newWaitCommand(c *console.Console) *cobra.Command {
	cmd := each("wait CONTAINER [CONTAINER...]", "Block until one or more containers stop, then print their exit codes",
		"  minictl wait job1", complete.Containers(c, false))
	cmd.RunE = func(cmd *cobra.Command, refs []string) error { return runWait(cmd.Context(), c, refs) }
	return cmd
}

// runWait prints each container's exit code. It continues after a failure and returns all errors.
func runWait(ctx context.Context, c *console.Console, refs []string) error {
	var errs []error
	for _, ref := range refs {
		code, err := waitOne(ctx, c, ref)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		fmt.Fprintln(c.Out, code)
	}
	return errors.Join(errs...)
}

func waitOne(ctx context.Context, c *console.Console, ref string) (code int64, err error) {
	err = onContainerHost(ctx, c, ref, func(cl *client.Client, ref string) (err error) {
		code, err = waitForExitCode(ctx, cl, ref)
		return err
	})
	return code, err
}

func waitForExitCode(ctx context.Context, cl *client.Client, ref string) (int64, error) {
	w := cl.ContainerWait(ctx, ref, client.ContainerWaitOptions{}) // the API's default is: not running
	select {
	case r := <-w.Result:
		if r.Error != nil {
			return 0, errors.New(r.Error.Message)
		}
		return r.StatusCode, nil
	case err := <-w.Error:
		return 0, err
	}
}

// each returns a command that takes one or more containers.
func each(use, short, example string, names complete.Func) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Example: example,
		Args: console.AtLeast(1), ValidArgsFunction: names, DisableFlagsInUseLine: true,
	}
}

func withEach(cmd *cobra.Command, c *console.Console, refs []string, what string, do containerFunc) error {
	cl, err := c.Client()
	if err != nil {
		return err
	}
	return c.EachError(refs, what, func(ref string) error { return do(cmd.Context(), cl, ref) })
}
