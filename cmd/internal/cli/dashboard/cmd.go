// Package dashboard implements minictl dashboard. It relays a daemon's web page to the user's browser, and adds the services' logs,
// which that page does not show by itself.
package dashboard

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// NewCommand returns minictl dashboard.
func NewCommand(c *console.Console) *cobra.Command {
	var noOpen bool
	var port uint16
	cmd := &cobra.Command{
		Use:   "dashboard [OPTIONS]",
		Short: "Open the cluster's status, charts and logs in a browser",
		Long: `Open the cluster's status, charts and logs in a browser. The page changes nothing.
Only this computer can reach it, under a secret address, until you press Ctrl-C.`,
		Example:               "  minictl dashboard\n  minictl --context staging dashboard --no-open",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			c.Daemon.OnlyReads = true // allows a switch to another manager if this one fails
			if _, err := cl.Ping(ctx, client.PingOptions{}); err != nil {
				return err
			}
			daemon := clusterapi.NewPoller(cl) // a client that keeps its connection between calls
			if _, err := daemon.Stats(ctx, api.StatsRequest{}); err != nil {
				c.Warn([]string{"the page has no charts: " + c.Explain(err)})
			}
			listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
			if err != nil {
				return fmt.Errorf("%w: choose another --port, or leave it out", err)
			}

			s := newServer(listener.Addr().String(), daemon, clusterapi.Transport(daemon))
			fmt.Fprintln(c.Out, s.url(s.secret))
			fmt.Fprintln(c.Err, "Press Ctrl-C to stop.")
			if !noOpen {
				// Other users can read the browser's command line. So it gets the ticket, a single-use key that
				// redirects to the secret address.
				go open(c, s.url(s.ticket)) // some browsers return only when they are closed
			}
			return serve(ctx, listener, s)
		}),
	}
	cmd.Flags().BoolVar(&noOpen, "no-open", false, "Only print the address")
	cmd.Flags().Uint16Var(&port, "port", 0, "Port on 127.0.0.1 (default: a free one)")
	return cmd
}

func open(c *console.Console, url string) {
	if err := openBrowser(url); err != nil {
		fmt.Fprintf(c.Err, "Cannot start a browser (%v): open that address yourself.\n", err)
	}
}

func serve(ctx context.Context, listener net.Listener, handler http.Handler) error {
	httpServer := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	stop := context.AfterFunc(ctx, func() { _ = httpServer.Close() })
	defer stop()
	if err := httpServer.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
