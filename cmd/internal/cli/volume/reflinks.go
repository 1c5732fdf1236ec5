package volume

import (
	"context"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func newReflinksCommand(c *console.Console) *cobra.Command {
	enable := newConvertCommand(c, "enable", true)
	enable.Short = "Put a volume on a file system with reflinks"
	enable.Long = `Move a volume into its own XFS file system, stored in a file on the same disk
that grows with the data. Taking a copy then needs a shorter pause, because
large files are cloned instead of read.

The volume's replicas restart once. The host needs xfsprogs.`

	disable := newConvertCommand(c, "disable", false)
	disable.Short = "Make a volume a plain directory again"
	disable.Long = "Make a volume a plain directory again, and free the space of its file system. Its replicas restart once."

	cmd := &cobra.Command{Use: "reflinks COMMAND", Short: "Shorten the pause while a large database is copied", Example: enable.Example}
	cmd.AddCommand(enable, disable)
	return cmd
}

func newConvertCommand(c *console.Console, verb string, enable bool) *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:                   verb + " [OPTIONS] VOLUME",
		Example:               "  minictl volume reflinks " + verb + " pgdata",
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.ClusterVolumes(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			progress, err := clusterapi.New(cl).VolumeReflinks(ctx, api.VolumeReflinksRequest{Volume: args[0], From: from, Enable: enable})
			if err != nil {
				return err
			}
			return Follow(c, progress, "the change is completed or undone by itself: repeat the command to be sure")
		}),
	}

	cmd.Flags().StringVar(&from, "from", "", "Host with the volume, if several have one of that name")
	_ = cmd.RegisterFlagCompletionFunc("from", complete.Hosts(c))
	return cmd
}
