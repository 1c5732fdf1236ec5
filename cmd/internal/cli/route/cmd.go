// Package route implements the minictl route commands, and what other commands say about routes.
package route

import (
	"context"
	"fmt"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// NewCommand returns the minictl route command.
func NewCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "route COMMAND",
		Short: "Manage routes: the names that the hosts serve over HTTPS",
		Long: "Manage routes: the names that the hosts serve over HTTPS.\n\n" +
			"A service gets a route with x-routes in its compose file, service create --route or service update --route-add:\n" +
			"  [http://]HOST[/PATH]:PORT[,strip][,issuer=acme|cluster][,cert=SECRET[,key=SECRET]]\n" +
			"  [http://]HOST[/PATH],redirect=HOST\n\n" +
			"Further options follow after commas:\n" +
			"  check=/PATH         path for the route's health check; check=off disables it\n" +
			"  forwarded           pass on the X-Forwarded-Host of a trusted proxy\n" +
			"  sticky              keep each visitor on one replica\n" +
			"  compress            compress text with gzip\n" +
			"  stream              do not buffer bodies\n" +
			"  auth=SECRET         ask for a password from an htpasswd file\n" +
			"  allow=PREFIX        let only these addresses in; may be repeated\n" +
			"  allow=private       let private addresses in; the default for names such as wiki.internal\n" +
			"  auth=off, allow=off do not inherit that option from a shorter path\n" +
			"  dotfiles            pass on requests for /.env and /.git/, which otherwise get 404\n" +
			"  hsts                make browsers insist on HTTPS\n" +
			"  header=NAME:VALUE   set a response header; may be repeated; %20 is a space, %2C a comma\n" +
			"  error-page=CONFIG   show this page when no replica answers",
		Example: "  minictl service update --route-add shop.example.com:8000 web\n  minictl route ls",
	}
	cmd.AddCommand(newListCommand(c), newLogsCommand(c), newMaintenanceCommand(c), newCACommand(c))
	return cmd
}

func newCACommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "ca",
		Short: "Print the root certificate of the CA for private names",
		Long: "Print the root certificate of the cluster's CA, in PEM. A client that trusts it accepts the routes with private names,\n" +
			"such as wiki.internal, and those with issuer=cluster.",
		Example:           "  minictl route ca > minictl-ca.crt",
		Args:              console.NoArgs,
		ValidArgsFunction: complete.None,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			root, err := clusterapi.New(cl).EdgeRoot(ctx)
			if err == nil {
				_, err = fmt.Fprintf(c.Out, "%s", root)
			}
			return err
		}),
	}
}
