// Package rebalance implements minictl cluster rebalance. A manager chooses the moves. The command carries each out with two operations
// of the daemon, one for a project's volumes and one for its services. Either ends by itself if the command is interrupted, and a
// repeated command plans what is left.
package rebalance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
)

type options struct {
	yes       bool
	noVolumes bool
	dryRun    bool
}

// NewCommand returns minictl cluster rebalance.
func NewCommand(c *console.Console) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "rebalance [OPTIONS]",
		Short: "Move whole projects to emptier hosts",
		Long: `Move whole projects to hosts with more free memory or fewer projects, and bring
together a project whose services are on several hosts.

The projects move one at a time, and get new containers. A service with a volume
stops while the last changes are copied, so the command asks before it moves
volumes. Without a terminal, it moves them only with --yes.

The command waits until each project serves again. If it is interrupted, repeat
it. A protected stack moves only if --confirm names it.`,
		Example:               "  minictl cluster rebalance --dry-run\n  minictl cluster rebalance --yes",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			r := &rebalancing{options: o, console: c, docker: cl, cluster: clusterapi.New(cl)}
			return r.run(ctx)
		}),
	}
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "Move volumes without asking")
	cmd.Flags().BoolVar(&o.noVolumes, "no-volumes", false, "Move no volumes")
	console.AddDryRunFlag(cmd.Flags(), &o.dryRun)
	requester.AddConfirmFlag(cmd)
	return cmd
}

// rebalancing is one run of the command.
type rebalancing struct {
	options
	console *console.Console
	docker  *client.Client
	cluster *clusterapi.Client
}

func (r *rebalancing) run(ctx context.Context) error {
	plan, err := r.loadPlan(ctx, r.noVolumes)
	if err != nil {
		return err
	}

	switch {
	case r.dryRun:
		r.console.PrintDryRun(describe(plan))
		return nil
	case r.yes || !plan.MovesVolumes():
		fmt.Fprintln(r.console.Out, describe(plan))
	case r.console.CanAsk():
		if isAgreed, err := r.console.Confirm(ctx, false, describe(plan)); !isAgreed {
			return cmp.Or(err, errors.New("nothing was changed. To move only what has no volumes, add --no-volumes"))
		}
	default:
		return r.runWithoutVolumes(ctx, plan)
	}
	return r.apply(ctx, plan.Moves)
}

// runWithoutVolumes makes the moves that need no consent, and says how to get those of the whole plan.
func (r *rebalancing) runWithoutVolumes(ctx context.Context, whole api.RebalancePlan) error {
	const leavesVolumes = true
	plan, err := r.loadPlan(ctx, leavesVolumes)
	if err != nil {
		return err
	}
	fmt.Fprintln(r.console.Out, describe(plan))
	if err := r.apply(ctx, plan.Moves); err != nil {
		return err
	}

	var withheld []string
	for _, move := range whole.Moves {
		if move.MovesVolumes() {
			withheld = append(withheld, move.Project)
		}
	}
	command := "minictl cluster rebalance --yes"
	for _, stack := range api.RequesterOf(ctx).Confirmed {
		command += " --confirm " + shellword.Quote(stack)
	}
	fmt.Fprintf(r.console.Out, "No volume was moved, because there is no terminal to ask on. To move those of %s, run:\n    %s\n",
		console.Printable(strings.Join(withheld, ", ")), command)
	return nil
}

// loadPlan first waits for the moves that an interrupted command has left running.
func (r *rebalancing) loadPlan(ctx context.Context, leavesVolumes bool) (plan api.RebalancePlan, err error) {
	_, err = console.AwaitTurn(ctx, r.console.Err, func() (string, error) {
		plan, err = r.cluster.RebalancePlan(ctx, api.RebalanceRequest{LeavesVolumes: leavesVolumes})
		return plan.WaitsFor, err
	})
	return plan, err
}
