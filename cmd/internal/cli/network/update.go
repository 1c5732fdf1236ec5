package network

import (
	"context"
	"fmt"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func newUpdateCommand(c *console.Console) *cobra.Command {
	var workers, oneInterface bool
	cmd := &cobra.Command{
		Use:                   "update [OPTIONS] NETWORK",
		Short:                 "Change the settings of an overlay network",
		Example:               "  minictl network update --workers=false ov_net1\n  minictl network update --one-interface shop_default",
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.Networks(c),
		DisableFlagsInUseLine: true,
	}

	cmd.RunE = c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
		var req api.NetworkUpdateRequest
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
		if req.OneInterface != nil {
			fmt.Fprintln(c.Err, "Running containers keep their interfaces until they start again. For a deployed project: minictl compose restart")
		}
		return nil
	})

	cmd.Flags().BoolVar(&workers, "workers", false,
		"Allow workers to attach standalone containers; replicas of services can always attach")
	cmd.Flags().BoolVar(&oneInterface, "one-interface", false, oneInterfaceUsage)
	return cmd
}
