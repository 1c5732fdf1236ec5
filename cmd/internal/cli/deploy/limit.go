package deploy

import (
	"context"
	"fmt"
	"strings"

	"github.com/docker/cli/opts"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

// NewLimitCommand returns minictl stack limit.
func NewLimitCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "limit [OPTIONS] [STACK]",
		Short: "Bound the memory, CPUs and processes of a stack on each host",
		Long: `Bound the memory, CPUs and processes that all containers of a stack use together
on each host. The limits apply at once, restart nothing, and outlast deploys and
compose down.

A limit that you do not name stays as it is, and 0 removes one. Without options,
the command shows the limits.`,
		Example: `  minictl stack limit acme --memory 2g --cpus 1 --pids 500
  minictl stack limit acme --cpus 0`,
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.Each(complete.Stacks(c)),
		DisableFlagsInUseLine: true,
	}

	var memory opts.MemBytes
	var cpus opts.NanoCPUs
	fs := cmd.Flags()
	fs.VarP(&memory, "memory", "m", "Memory limit, including swap")
	fs.Var(&cpus, "cpus", "Number of CPUs")
	pids := fs.Int64("pids", 0, "Limit on processes and threads")
	requester.AddConfirmFlag(cmd)

	cmd.RunE = c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
		name, err := stackNamedBy(args)
		if err != nil {
			return err
		}

		var update api.StackLimitsUpdate
		if fs.Changed("memory") {
			update.Memory = new(memory.Value())
		}
		if fs.Changed("cpus") {
			update.NanoCPUs = new(cpus.Value())
		}
		if fs.Changed("pids") {
			if *pids == -1 { // as in run --pids-limit
				*pids = 0
			}
			update.Pids = pids
		}
		if update == (api.StackLimitsUpdate{}) {
			return showLimits(ctx, c, cl, name)
		}

		result, err := clusterapi.New(cl).StackLimit(ctx, name, update)
		if err != nil {
			return err
		}
		printLimits(c, name, result.Limits)
		if len(result.DownHosts) > 0 {
			fmt.Fprintf(c.Err, "Hosts that are down follow when they return: %s\n", strings.Join(result.DownHosts, ", "))
		}
		return nil
	})
	return cmd
}

func showLimits(ctx context.Context, c *console.Console, cl *client.Client, name string) error {
	stack, err := clusterapi.New(cl).Stack(ctx, name)
	if err != nil {
		return err
	}
	services, err := cl.ServiceList(ctx, client.ServiceListOptions{Filters: client.Filters{}.Add("label", api.LabelStack+"="+name)})
	if err != nil {
		return err
	}
	if len(services.Items) == 0 && !stack.Policy.Limits.IsSet() {
		return fmt.Errorf("there is no stack %s: see minictl stack ls", name)
	}
	printLimits(c, name, stack.Policy.Limits)
	return nil
}

func printLimits(c *console.Console, name string, limits api.StackLimits) {
	if limits.IsSet() {
		fmt.Fprintf(c.Out, "%s on %s is limited to %s on each host.\n", name, c.Cluster(), limits)
	} else {
		fmt.Fprintf(c.Out, "%s on %s has no limits.\n", name, c.Cluster())
	}
}
