package cluster

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func newAcceptCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "accept NODE...",
		Short: "Allow nodes to rejoin a cluster restored from a backup",
		Long: "Allow nodes listed in the backup to rejoin the restored cluster. Each must be accepted, because it may have been\n" +
			"removed after the backup was taken. To forget a node instead, use minictl node rm.",
		Example:               "  minictl cluster accept host2 host3",
		Args:                  console.AtLeast(1),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, args []string) error {
			st, _ := cl.Status(ctx) // only for the roles

			for _, node := range args {
				if err := cl.Accept(ctx, api.ClusterAcceptRequest{Node: node}); err != nil {
					return err
				}
				fmt.Fprintf(c.Out, "%s may come back: run minictl cluster rejoin on it\n", node)
				tellRole(c.Err, st, node)
			}
			return nil
		}),
	}
}

// tellRole says what a node returns as. Its role is the backup's, and so undoes a later demotion.
func tellRole(w io.Writer, st api.ClusterStatus, node string) {
	i := slices.IndexFunc(st.Nodes, func(n api.ClusterNodeStatus) bool { return n.Name == node || n.ID == node })
	switch {
	case i < 0:
	case st.Nodes[i].NodeRole == api.RoleWorker:
		fmt.Fprintf(w, "%s returns as a worker.\n", node)
	default:
		fmt.Fprintf(w, "%s returns as a manager, with all keys. If it was demoted after the backup, run minictl node demote %[1]s now.\n", node)
	}
}
