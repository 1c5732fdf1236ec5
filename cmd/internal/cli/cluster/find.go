package cluster

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// newFindCommand returns cluster find.
func newFindCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "find NODE ADDRESS",
		Short: "Tell this host the new address of another node",
		Long: "Tell this host the new address of another node. This is needed if all hosts changed address at once: a single\n" +
			"host that moves contacts the others itself. Hosts share the addresses they learn, so it is enough to run this on one\n" +
			"host, once for each of the others. A host that only dials out also needs it after its manager was restored elsewhere.",
		Example:               "  minictl cluster find host2 192.168.70.12",
		Args:                  console.Exactly(2),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, args []string) error {
			r, err := cl.Find(ctx, api.ClusterFindRequest{Node: args[0], Addr: args[1]})
			if err != nil {
				return err
			}

			fmt.Fprintf(c.Out, "Found %s.\n", args[0])
			writeNotice(c.Out, r.Notice)
			return nil
		}),
	}
}
