package route

import (
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func newMaintenanceCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "maintenance NAME on|off",
		Short: "Show a site's visitors a maintenance page",
		Long: "Answer a site's visitors with status 503 and the route's error-page. This includes the paths below NAME.\n" +
			"The services keep running, and you can deploy meanwhile.",
		Example:           "  minictl route maintenance shop.example.com on\n  minictl route maintenance shop.example.com off",
		Args:              console.Exactly(2),
		ValidArgsFunction: complete.None,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			if args[1] != "on" && args[1] != "off" {
				return fmt.Errorf("invalid state %q: use minictl route maintenance NAME on, or off", args[1])
			}
			name, err := api.ParseRouteName(args[0])
			if err != nil {
				return err
			}

			cluster := clusterapi.New(cl)
			if err := cluster.RouteMaintenance(ctx, api.RouteMaintenance{Name: name, On: args[1] == "on"}); err != nil {
				return err
			}
			awaitListed(ctx, cluster, c.Out, c.Err, ShortTimeout, func() ([]api.RouteStatus, error) {
				all, err := cluster.Routes(ctx, nil)
				return slices.DeleteFunc(all, func(r api.RouteStatus) bool { return !api.IsRouteWithin(r.Name(), name) }), err
			})
			return nil
		}),
	}
}
