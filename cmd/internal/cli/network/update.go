package network

import (
	"context"
	"fmt"
	"strings"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

const updateExample = `  minictl network update --hub shared data
  minictl network update --workers=false ov_net1
  minictl network update --one-interface shop_default`

func newUpdateCommand(c *console.Console) *cobra.Command {
	var workers, oneInterface bool
	var addHubs, removeHubs []string
	cmd := &cobra.Command{
		Use:                   "update [OPTIONS] NETWORK",
		Short:                 "Change the settings of an overlay network",
		Example:               updateExample,
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.Networks(c),
		DisableFlagsInUseLine: true,
	}

	cmd.RunE = c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
		req := api.NetworkUpdateRequest{AddHubs: addHubs, RemoveHubs: removeHubs}
		if cmd.Flags().Changed("workers") {
			req.Workers = &workers
		}
		if cmd.Flags().Changed("one-interface") {
			req.OneInterface = &oneInterface
		}

		res, err := clusterapi.New(cl).UpdateNetwork(ctx, args[0], req)
		if err != nil {
			return err
		}

		for _, container := range res.CutOff {
			fmt.Fprintf(c.Err, "WARNING: %s keeps running, but is cut off from the other hosts on this network\n", container)
		}
		fmt.Fprintln(c.Out, args[0])
		if req.ChangesHubs() {
			printHubs(c, args[0], res)
		}
		if req.OneInterface != nil {
			fmt.Fprintln(c.Err, "Running containers keep their interfaces until they start again. For a deployed project: minictl compose restart")
		}
		return nil
	})

	cmd.Flags().BoolVar(&workers, "workers", false,
		"Allow workers to attach standalone containers; replicas of services can always attach")
	cmd.Flags().BoolVar(&oneInterface, "one-interface", false, oneInterfaceUsage)
	cmd.Flags().StringSliceVar(&addHubs, "hub", nil, "Make a `STACK` a hub: the other stacks on the network then reach only the hubs")
	cmd.Flags().StringSliceVar(&removeHubs, "hub-rm", nil, "Remove a `STACK` from the hubs; without any, all stacks reach each other")
	for _, flag := range []string{"hub", "hub-rm"} {
		_ = cmd.RegisterFlagCompletionFunc(flag, complete.Stacks(c)) // it fails only for an unknown flag
	}
	return cmd
}

// printHubs says what holds on a network after a change of its hubs.
func printHubs(c *console.Console, network string, res api.NetworkUpdateResponse) {
	if len(res.Hubs) == 0 {
		fmt.Fprintf(c.Err, "%s has no hub, so all containers on it reach each other.\n", network)
	} else {
		fmt.Fprintf(c.Err, "The other stacks on %s exchange traffic and names only with %s.\n", network, strings.Join(res.Hubs, " and "))
	}
	for _, host := range res.Down {
		fmt.Fprintf(c.Err, "WARNING: %s is down, and applies the change when it is back\n", host)
	}
}
