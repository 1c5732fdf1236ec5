package setup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/dial"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

const defaultRebootTimeout = 10 * time.Minute

func newRebootCommand(c *console.Console) *cobra.Command {
	var o fleetOptions
	var all, force bool
	var cmd *cobra.Command
	cmd = &cobra.Command{
		Use:   "reboot [OPTIONS] [NODE...]",
		Short: "Reboot hosts one at a time, over ssh",
		Long: `Reboot the named hosts, or all, for example after a kernel update.

The command first says which services and containers will pause or stop. Then
it takes one host at a time, the leader last: it moves the replicas that can
run elsewhere, reboots the host, and waits until all is healthy again. It stops
at a host that does not return.`,
		Example: `  minictl node reboot host2
  minictl node reboot --all --dry-run`,
		ValidArgsFunction:     complete.Nodes(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, names []string) error {
			if hasNames := len(names) > 0; hasNames == all {
				return errors.New("either name the hosts to reboot, or give --all")
			}
			if err := errors.Join(refuseNode(c, "node reboot"), c.CheckTarget(), o.check()); err != nil {
				return err
			}

			r := &reboot{fleet: newFleet(c, o, cl), force: force, program: programWithTarget(c, cmd)}
			defer r.logOut()
			return r.run(ctx, names)
		}),
	}

	o.addConfirmFlags(cmd)
	o.addFleetFlags(cmd, defaultRebootTimeout)
	cmd.Flags().BoolVarP(&all, "all", "a", false, "Reboot every host")
	cmd.Flags().BoolVarP(&force, "force", "f", false, "Do not wait for deploys, jobs, backups or a database's members, and continue if replicas fail to move")
	return cmd
}

// programWithTarget returns minictl with the flags that lead to this cluster, however the user has chosen it. Without them, a printed
// command might reboot another cluster's hosts of the same names.
func programWithTarget(c *console.Console, cmd *cobra.Command) string {
	program := "minictl"
	if config := cmd.Root().Flags().Lookup("config"); config != nil && config.Value.String() != config.DefValue {
		program += " --config " + strconv.Quote(config.Value.String())
	}
	if name := c.Daemon.ContextName(c.Config()); name != dial.DefaultContext {
		return program + " --context " + name
	}
	return program + " --host " + c.Host()
}

// commandLine returns a command for the user to copy, to be appended to a message.
func (r *reboot) commandLine(args ...string) string {
	return "\n    " + r.program + " " + console.Printable(strings.Join(args, " "))
}

// resumeCommand returns the command that reboots the remaining hosts.
func (r *reboot) resumeCommand(remaining []plan.Reboot) string {
	words := []string{"node reboot"}
	for _, name := range slices.Sorted(maps.Keys(r.o.logins)) {
		words = append(words, "--ssh", name+"="+r.o.logins[name])
	}
	if r.o.timeout != defaultRebootTimeout {
		words = append(words, "--timeout", r.o.timeout.String())
	}
	for _, next := range remaining {
		words = append(words, next.Node.Name)
	}
	return r.commandLine(words...)
}
