package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// recoverClient is what recover needs of the daemon.
type recoverClient interface {
	Recover(ctx context.Context, req api.ClusterRecoverRequest) (api.ClusterRecoverResponse, error)
}

func newRecoverCommand(c *console.Console) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "recover [OPTIONS]",
		Short: "Make this host the leader after the cluster has lost its quorum",
		Long: `Make this host the leader after too many managers were lost for good. Changes
that were not replicated to this host are lost. If the other hosts return, they
rejoin automatically and their containers keep running.

Also use this command after a manager or the external store was reverted to a
snapshot. It lists how the other hosts differ, and then makes the cluster use
this host's state.`,
		Example:               "  minictl cluster recover\n  minictl cluster recover --yes",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, _ []string) error {
			return runRecover(ctx, cl, c, force)
		}),
	}

	console.AddForceFlag(cmd.Flags(), &force)
	return cmd
}

// runRecover does a dry run first, so that the prompt can show the effects and a refusal comes before the prompt.
func runRecover(ctx context.Context, cl recoverClient, c *console.Console, force bool) error {
	if !force {
		plan, err := cl.Recover(ctx, api.ClusterRecoverRequest{DryRun: true})
		if err != nil {
			return err
		}
		if ok, err := c.Confirm(ctx, false, strings.Join(plan.Summary, "\n")); !ok {
			return cmp.Or(err, errDeclined())
		}
	}

	res, err := cl.Recover(ctx, api.ClusterRecoverRequest{})
	if err != nil {
		return err
	}

	if !res.Fork {
		fmt.Fprintf(c.Out, "This host is the cluster's leader now (epoch %s).\n", res.Epoch)
		return nil
	}

	if force { // no prompt has shown the list
		fmt.Fprintln(c.Out, strings.Join(res.Summary, "\n"))
	}
	fmt.Fprintln(c.Out, "This host's state is the cluster's now.")
	return nil
}

// errDeclined makes a declined prompt fail, so that a script without input does not mistake it for success.
func errDeclined() error { return errors.New("nothing was changed") }
