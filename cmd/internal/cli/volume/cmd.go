// Package volume has the commands about volumes: create, ls, inspect, rm, prune, move, copy, copies, restore, reflinks,
// export and import.
package volume

import (
	"context"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/inspect"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

// NewCommand returns the minictl volume command.
func NewCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{Use: "volume COMMAND", Short: "Manage volumes",
		Example: "  minictl volume create data\n  minictl run -d -v data:/var/lib/db --name db busybox sleep 600"}
	cmd.AddCommand(newCreateCommand(c), newListCommand(c), newInspectCommand(c), newRemoveCommand(c), newPruneCommand(c),
		newMoveCommand(c), newCopyCommand(c), newCopiesCommand(c), newRestoreCommand(c), newExportCommand(c), newImportCommand(c),
		newReflinksCommand(c))
	return cmd
}

func newInspectCommand(c *console.Console) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:                   "inspect [OPTIONS] VOLUME [VOLUME...]",
		Short:                 "Display detailed information on one or more volumes",
		Example:               "  minictl volume inspect data\n  minictl volume inspect -f '{{.Mountpoint}}' data",
		Args:                  console.AtLeast(1),
		ValidArgsFunction:     complete.Volumes(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, names []string) error {
			return inspect.Write(c, names, format, inspect.Concurrently(Getter(ctx, cl)))
		}),
	}
	cmd.Flags().StringVarP(&format, "format", "f", "", inspect.FormatHelp("{{.Name}}"))
	return cmd
}

// inspectClient inspects one volume.
type inspectClient interface {
	VolumeInspect(ctx context.Context, name string, o client.VolumeInspectOptions) (client.VolumeInspectResult, error)
}

// Getter finds a volume for the inspect commands.
func Getter(ctx context.Context, cl inspectClient) inspect.Getter {
	return func(name string) (any, []byte, error) {
		res, err := cl.VolumeInspect(ctx, name, client.VolumeInspectOptions{})
		return res.Volume, res.Raw, err
	}
}

// newRemoveCommand returns volume rm. With --force, the daemon ignores missing volumes.
func newRemoveCommand(c *console.Console) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:                   "rm [OPTIONS] VOLUME [VOLUME...]",
		Aliases:               []string{"remove"},
		Short:                 "Remove one or more volumes",
		Long:                  "Remove one or more volumes. You cannot remove a volume that is in use by a\ncontainer, or that has the data of a service, even a stopped one.",
		Example:               "  minictl volume rm data",
		Args:                  console.AtLeast(1),
		ValidArgsFunction:     complete.Volumes(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, names []string) error {
			// One after the other, so that an interrupt spares the rest of a mistaken list.
			return c.EachError(names, "remove volumes", func(name string) error {
				_, err := cl.VolumeRemove(ctx, name, client.VolumeRemoveOptions{Force: force})
				return err
			})
		}),
	}

	cmd.Flags().BoolVarP(&force, "force", "f", false, "Force the removal of one or more volumes")
	requester.AddConfirmFlag(cmd)
	return cmd
}
