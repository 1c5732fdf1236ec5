// Package evacuate implements minictl node evacuate. It combines operations of the daemon: moving volumes, restoring
// them, assigning a replica to another host, draining a host, and handing on its copies. Each of these can be
// interrupted, so a repeated command goes on with what is left.
package evacuate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/losthost"
)

type options struct {
	to      string
	consent losthost.Consent
	empty   bool
	dryRun  bool
}

// NewCommand returns minictl node evacuate.
func NewCommand(c *console.Console) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "evacuate [OPTIONS] NODE",
		Short: "Move a host's volumes and services to other hosts",
		Long: `Move a host's volumes and services to other hosts.

If the host is up, its running jobs finish first. Then its services' volumes
are moved, its replicas start elsewhere whatever their restart policy, and the
copies that it keeps go to other hosts. The host stays drained.
Volumes that are directories or disks of the host are not moved. Containers and
volumes that belong to no service stay too.

If the host is down, its volumes are restored from their newest copies or
backups, and later writes are lost. Make sure that the host is switched off
first. The command refuses while the host answers over ssh.

The command prints its plan and what would be lost, and asks you to confirm.`,
		Example:               "  minictl node evacuate host2\n  minictl node evacuate host2 --to host4",
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.Then(complete.Hosts(c), complete.None),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			e := &evacuation{options: o, console: c, docker: cl, cluster: clusterapi.New(cl), host: args[0]}
			e.listBackups = sync.OnceValues(func() ([]api.Backup, error) { return e.loadBackups(ctx) })
			return e.run(ctx)
		}),
	}
	cmd.Flags().StringVar(&o.to, "to", "", "Host that gets the volumes (default: chosen automatically)")
	cmd.Flags().BoolVar(&o.empty, "empty", false, "With --yes, let volumes without a copy start empty")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "Print the plan, and change nothing")
	o.consent.AddFlags(cmd.Flags())
	_ = cmd.RegisterFlagCompletionFunc("to", complete.NodeFlag(c))
	return cmd
}

// evacuation is one run of the command.
type evacuation struct {
	options
	console     *console.Console
	docker      *client.Client
	cluster     *clusterapi.Client
	listBackups func() ([]api.Backup, error)

	host      string
	nodeID    string // empty if the host was removed from the cluster
	isUp      bool
	isManager bool

	groups     []group        // the sets of volumes that must stay together, each with its new host
	relocation api.Relocation // the services constrained to the host: Following can move, Staying cannot
	successor  string         // gets the services without volumes
	obstacles  []string       // what stays behind, and why

	workload  workload
	handovers []api.CopyHandover // what becomes of the copies that the host keeps
}

func (e *evacuation) run(ctx context.Context) error {
	if err := e.plan(ctx); err != nil {
		return err
	}
	if !e.isUp && len(e.groups) > 0 {
		if err := e.consent.Check(ctx, e.console, e.docker, e.host); err != nil {
			return err
		}
	}
	if e.dryRun {
		fmt.Fprintln(e.console.Out, e.describe())
		return nil
	}
	hasFollowers := len(e.relocation.Following) > 0 && !e.leavesOtherServices()
	if len(e.groups) == 0 && !hasFollowers && len(e.obstacles) > 0 { // nothing can move
		return e.unfinished()
	}

	if e.consent.SkipsPrompt() {
		fmt.Fprintln(e.console.Out, e.describe())
	} else if ok, err := e.console.Confirm(ctx, false, e.describe()); !ok {
		return cmp.Or(err, errors.New("nothing was changed"))
	}
	return e.apply(ctx)
}

func (e *evacuation) unfinished() error {
	return fmt.Errorf("not everything of %s runs elsewhere:\n  %s", e.host, strings.Join(e.obstacles, "\n  "))
}
