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

// rejoinClient is what rejoin needs of the daemon.
type rejoinClient interface {
	RejoinPlan(ctx context.Context, req api.ClusterRejoinRequest) (api.ClusterRejoinPlan, error)
	Rejoin(ctx context.Context, req api.ClusterRejoinRequest) error
}

func newRejoinCommand(c *console.Console) *cobra.Command {
	var req api.ClusterRejoinRequest
	var force, dismiss bool
	cmd := &cobra.Command{
		Use:   "rejoin [OPTIONS] [NODE|ADDRESS]",
		Short: "Rejoin the cluster after a restore or a split brain",
		Long: `Abandon the state on this side of a split cluster, and join the other side. Use
this after minictl cluster restore, or after minictl cluster recover was run on
both sides. NODE is a manager on the other side, and is needed only if there are
several.

The command first lists the replicas that will stop. All other containers keep
running.

A host that the cluster does not list, or that knows none of its managers, needs
--token and the ADDRESS of a manager.`,
		Example:               "  minictl cluster rejoin\n  minictl cluster rejoin host2\n  minictl cluster rejoin --token MCTL1-… 192.168.66.11",
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, args []string) error {
			req.Remote = strings.Join(args, "")
			switch {
			case !dismiss:
				return runRejoin(ctx, cl, c, force, req)
			case req != api.ClusterRejoinRequest{}:
				return errors.New("--dismiss rejoins nothing: leave out the node and --token")
			}
			return cl.DismissDropped(ctx)
		}),
	}

	fs := cmd.Flags()
	console.AddForceFlag(fs, &force)
	fs.StringVar(&req.Token, "token", "", "Join token, as minictl cluster token prints it on a manager")
	fs.BoolVar(&dismiss, "dismiss", false, "Only clear the status warning about services that an earlier rejoin stopped")
	return cmd
}

// runRejoin prints the plan also with force, since a script's log may be the only trace of what was stopped.
func runRejoin(ctx context.Context, cl rejoinClient, c *console.Console, force bool, req api.ClusterRejoinRequest) error {
	plan, err := cl.RejoinPlan(ctx, req)
	if err != nil {
		return err
	}

	summary := strings.Join(plan.Summary, "\n")
	if force {
		fmt.Fprintln(c.Out, summary)
	} else if ok, err := c.Confirm(ctx, false, summary); !ok {
		return cmp.Or(err, errDeclined())
	}

	if err := cl.Rejoin(ctx, req); err != nil {
		return err
	}
	fmt.Fprintln(c.Out, "This host joined the other partition. minictl cluster status lists any conflicts.")
	return nil
}
