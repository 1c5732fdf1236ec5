package cluster

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func newClaimCommand(c *console.Console) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "claim [OPTIONS]",
		Short: "Make this clone of a host replace the original",
		Long: `Make this machine, which was booted from a clone or snapshot of a host's disk,
replace that host. The command fails while the original is up. If the original
returns later, it is treated as a clone and kept out of the cluster.`,
		Example:               "  minictl cluster claim",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, _ []string) error {
			st, err := cl.Status(ctx)
			if err != nil {
				return err
			}

			warning := fmt.Sprintf("The replicas of %s will run on this machine's volumes, without what %[1]s has written since it was cloned.",
				st.SelfName())
			if ok, err := c.Confirm(ctx, force || st.Standing == "", warning); !ok { // the daemon refuses a host that is not a clone
				return cmp.Or(err, errDeclined())
			}
			if err := cl.Claim(ctx); err != nil {
				return err
			}

			fmt.Fprintf(c.Out, "This machine is %s now.\n", st.SelfName())
			return nil
		}),
	}

	console.AddForceFlag(cmd.Flags(), &force)
	return cmd
}
