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
		Long: "Make this host the leader after too many voters were lost for good. Changes that were not replicated to this host\n" +
			"are lost. If the other hosts return, they rejoin automatically and their containers keep running.\n\n" +
			"After a manager or the cluster store has gone back to a snapshot, it makes this host's state the cluster's, and first\n" +
			"lists what differs on the other hosts.",
		Example:               "  minictl cluster recover\n  minictl cluster recover --force",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, _ []string) error {
			return runRecover(ctx, cl, c, force)
		}),
	}

	cmd.Flags().BoolVarP(&force, "force", "f", false, "Do not prompt for confirmation")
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

// rejoinClient is what rejoin needs of the daemon.
type rejoinClient interface {
	Rejoin(ctx context.Context, req api.ClusterRejoinRequest) error
}

func newRejoinCommand(c *console.Console) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "rejoin [OPTIONS] [NODE]",
		Short: "Abandon this partition's state and join the other partition",
		Long: "Abandon this partition's state and join the other partition, after minictl cluster recover was run in both. NODE is\n" +
			"a node of the partition to join; it is needed only if there are several. Containers keep running, and minictl cluster\n" +
			"status lists any conflicts.",
		Example:               "  minictl cluster rejoin\n  minictl cluster rejoin host2",
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, args []string) error {
			return runRejoin(ctx, cl, c, force, strings.Join(args, ""))
		}),
	}

	cmd.Flags().BoolVarP(&force, "force", "f", false, "Do not prompt for confirmation")
	return cmd
}

func runRejoin(ctx context.Context, cl rejoinClient, c *console.Console, force bool, node string) error {
	const warning = "This host gives up the changes made in its partition since the cluster split. Its containers keep running."
	if ok, err := c.Confirm(ctx, force, warning); !ok {
		return cmp.Or(err, errDeclined())
	}
	if err := cl.Rejoin(ctx, api.ClusterRejoinRequest{Remote: node}); err != nil {
		return err
	}
	fmt.Fprintln(c.Out, "This host joined the other partition. minictl cluster status lists any conflicts.")
	return nil
}
