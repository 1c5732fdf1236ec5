// Package closingports has the user choose whether to open the published ports that are about to obey their hosts' firewalls.
package closingports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/firewalled"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Choice is the flag --open-firewall. Neither answer is safe for everybody, so there is no default, and --yes is no answer.
type Choice struct {
	flag *pflag.Flag
	open bool
}

// AddFlag adds the flag to a command's.
func (ch *Choice) AddFlag(flags *pflag.FlagSet) {
	flags.BoolVar(&ch.open, "open-firewall", false,
		"Open the published ports that a host's firewall would close; =false lets them close (default: ask)")
	ch.flag = flags.Lookup("open-firewall")
}

// Show lists the ports, and how each host would open them. It prints nothing without ports.
func Show(c *console.Console, ports []api.FirewalledPort) {
	if len(ports) == 0 {
		return
	}

	fmt.Fprintln(c.Out, "\nThese published ports bypass the host's firewall today, and will obey it:")
	for _, line := range firewalled.Closing(ports) {
		fmt.Fprintln(c.Out, "  - "+console.Printable(line))
	}
	if firewalled.CheckOpening(ports) != nil {
		return
	}

	var hosts []string
	for _, p := range ports {
		hosts = append(hosts, p.Host)
	}
	fmt.Fprintln(c.Out, "--open-firewall keeps them open to all:")
	for _, host := range slices.Compact(hosts) {
		ofHost := slices.DeleteFunc(slices.Clone(ports), func(p api.FirewalledPort) bool { return p.Host != host })
		for _, step := range firewalled.Opening(ofHost) {
			fmt.Fprintln(c.Out, console.Printable(fmt.Sprintf("  - On %s: %s", cmp.Or(host, "this host"), step)))
		}
	}
}

// Ask reports whether the ports are to be opened. It fails unless the user chooses, or if they cannot be opened.
func (ch *Choice) Ask(ctx context.Context, c *console.Console, ports []api.FirewalledPort) (open bool, err error) {
	if len(ports) == 0 {
		return false, nil
	}

	open = ch.open
	if !ch.flag.Changed {
		var line string
		if c.CanAsk() {
			line, err = c.Ask(ctx, c.Err, "\nOpen these ports to all? With no, the firewall's rules decide. [yes/no] ")
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return false, err
		}

		answer := strings.ToLower(strings.TrimSpace(line))
		if open = answer == "y" || answer == "yes"; !open && answer != "n" && answer != "no" {
			return false, errors.New("nothing was changed: add --open-firewall to keep these ports open, or --open-firewall=false to let them close")
		}
	}

	if open {
		return true, firewalled.CheckOpening(ports)
	}
	return false, nil
}
