package cli

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// hostResolver is the default server, the address suggested in the help of --host-dns.
const hostResolver = "127.0.0.153"

// newDNSCommand returns the minictl dns command.
func newDNSCommand(c *console.Console) *cobra.Command {
	var server string
	cmd := &cobra.Command{
		Use:   "dns [OPTIONS] [NAME]",
		Short: "Look up a container by name, or show how to set up the host's resolver",
		Long: `If the daemon runs with --host-dns 127.0.0.153, programs on this host can resolve containers as NAME.minictl,
NAME.NETWORK.minictl and NAME. Without NAME, this command shows how to configure the host's resolver. With NAME, it
looks the name up.

A local container on an overlay network resolves to its address on the gateway bridge, which the host can reach.
Containers on other hosts resolve to their overlay addresses, which the host cannot reach.`,
		Example: `  minictl dns
  minictl dns web1`,
		Args:                  console.Between(0, 1),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				fmt.Fprintf(c.Out, dnsHelp, server)
				return nil
			}
			return askHost(cmd.Context(), c, server, args[0])
		},
	}

	cmd.Flags().StringVar(&server, "server", hostResolver, "Resolver `address`, as given to the daemon's --host-dns")
	return cmd
}

// dnsHelp is a format string that takes the server's address.
const dnsHelp = `The daemon serves names at %[1]s when it is started with --host-dns %[1]s, or with
"host-dns": "%[1]s" in its configuration file.

With systemd-resolved, send only names under .minictl (web1.minictl) there:
  mkdir -p /etc/systemd/resolved.conf.d
  printf '[Resolve]\nDNS=%[1]s\nDomains=~minictl\n' > /etc/systemd/resolved.conf.d/minictl.conf
  systemctl restart systemd-resolved

Otherwise, make this the first line of /etc/resolv.conf; other names fall through to the next server:
  nameserver %[1]s
`

// askHost asks the daemon's resolver for one name.
func askHost(ctx context.Context, c *console.Console, server, name string) error {
	at := server
	if _, _, err := net.SplitHostPort(server); err != nil {
		at = net.JoinHostPort(server, "53")
	}

	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	r := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, at)
	}}
	addrs, err := r.LookupHost(ctx, name+".minictl.")
	if err != nil {
		return fmt.Errorf("find %s at %s: %w: is the daemon started with --host-dns?", name, server, err)
	}

	for _, a := range addrs {
		fmt.Fprintln(c.Out, a)
	}
	return nil
}
