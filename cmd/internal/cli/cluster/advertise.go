package cluster

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func newAdvertiseCommand(c *console.Console) *cobra.Command {
	var req api.ClusterAdvertiseRequest
	cmd := &cobra.Command{
		Use:   "advertise [OPTIONS] ADDRESS",
		Short: "Change the address at which the other hosts reach this one",
		Long: `Change the address at which the other hosts reach this one. ADDRESS is an IP
address or an interface, with an optional port. Containers keep running.

The address is not tested. If the other hosts cannot reach it, run the command
again with the old address.`,
		Example:               "  minictl cluster advertise 203.0.113.7\n  minictl cluster advertise eth1",
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, args []string) error {
			req.AdvertiseAddr = args[0]
			r, err := cl.Advertise(ctx, req)
			if err != nil {
				return err
			}

			fmt.Fprintf(c.Out, "This host advertises %s.\n", r.Addr)
			writeNotice(c.Out, r.Notice)
			if len(r.DialOut) > 0 {
				fmt.Fprintf(c.Out, "Hosts that only dial out cannot learn that. On %s, run: minictl cluster find %s %s\n",
					strings.Join(r.DialOut, ", "), r.NodeName, r.Addr)
			}
			return nil
		}),
	}

	listenFlag(cmd, &req.ListenAddr)
	cmd.Flags().StringVar(&req.DataPathAddr, "data-path-addr", "", "Address or interface for container traffic (default: ADDRESS)")
	return cmd
}
