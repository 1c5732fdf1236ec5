package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/dnsrecords"
	"github.com/minictl/minictl/cmd/internal/cli/losthost"
	"github.com/minictl/minictl/cmd/internal/cli/route"
	"github.com/minictl/minictl/cmd/internal/cli/volume"
)

func newRestoreCommand(c *console.Console) *cobra.Command {
	var req api.BackupRestoreRequest
	var consent losthost.Consent
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "restore [OPTIONS] [VOLUME]",
		Short: "Restore one volume, or everything into a new cluster",
		Long: `Restore VOLUME from an off-site backup, along with the volumes that were copied
together with it. Without VOLUME, restore everything into a cluster that has no
services.

The command prints its plan and asks you to confirm. It deletes no data, and you
can repeat it if it is interrupted.`,
		Example: `  minictl backup restore
  minictl backup restore --rehearsal
  minictl backup restore --replace db1=host2
  minictl backup restore shop_pgdata --at 48h
  minictl backup restore shop_pgdata --at 48h --as rescue`,
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.Then(complete.ClusterVolumes(c), complete.None),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			if slices.Contains(args, "") {
				return errors.New("the volume's name is empty: leave it out to restore everything")
			}
			if len(args) > 0 {
				req.Volume = args[0]
			}
			return runRestore(ctx, c, cl, req, consent, dryRun)
		}),
	}
	flags := cmd.Flags()
	flags.Var(volume.AtFlag(&req.CopyRef), "at", `The backup with this ID, or the newest up to a time (e.g. "2026-01-02", or "48h" ago)`)
	flags.StringVar(&req.Cluster, "cluster", "", "Cluster that took the backup, if several use the repository")
	flags.StringToStringVar(&req.Hosts, "replace", nil, "Host that takes the place of a lost one, as `OLD=NEW`")
	flags.StringSliceVar(&req.Skip, "skip", nil, `Volume or service to leave out, or "images"`)
	flags.StringVar(&req.To, "to", "", "Host to restore the volume on (default: its own, if that is up)")
	flags.StringVar(&req.From, "from", "", "Host that had the volume, if several had one of that name")
	flags.BoolVar(&req.Only, "only", false, "Do not restore the other volumes that were copied together with this one")
	flags.BoolVar(&req.Rehearsal, "rehearsal", false, "Restore on a spare server, without disturbing the real cluster")
	volume.AddAsFlag(flags, &req.As)
	flags.BoolVar(&req.AllowOutside, "allow-outside", false, "Let a rehearsal's containers connect to other machines")
	consent.AddFlags(flags)
	console.AddDryRunFlag(flags, &dryRun)
	_ = cmd.RegisterFlagCompletionFunc("to", complete.NodeFlag(c))
	return cmd
}

func runRestore(
	ctx context.Context, c *console.Console, cl *client.Client, req api.BackupRestoreRequest, consent losthost.Consent, dryRun bool,
) error {
	daemon := clusterapi.New(cl)
	plan, err := daemon.BackupRestorePlan(ctx, req)
	if err != nil {
		return err
	}
	if err := consent.CheckPlan(ctx, c, cl, plan.Volume); err != nil {
		return err
	}
	if !plan.Rehearsal {
		if err := consent.CheckCluster(ctx, c, cl, plan.Lost); err != nil {
			return err
		}
	}
	if dryRun {
		c.PrintDryRun(describePlan(plan))
		return nil
	}
	if consent.SkipsPrompt() || req.As != "" {
		fmt.Fprintln(c.Out, console.Printable(describePlan(plan)))
	} else if ok, err := c.Confirm(ctx, false, describePlan(plan)); !ok {
		return cmp.Or(err, errDeclined)
	}

	// While the question was open, a newer backup may have been taken or a host may have joined.
	req.ID = plan.Backup.ID
	req.Hosts = plan.Hosts
	if plan.Volume != nil {
		req.To = plan.Volume.To
	}
	progress, err := daemon.BackupRestore(ctx, req)
	if err != nil {
		return err
	}
	if err := volume.Follow(c, progress, "repeat the restore with --at "+req.ID); err != nil {
		return err
	}
	if len(plan.Services) > 0 {
		awaitRoutes(ctx, c, cl)
	}
	if plan.BlocksOutside {
		fmt.Fprintln(c.Out, "This cluster is a rehearsal. "+api.OutsideIsBlocked)
	}
	if plan.Volume != nil {
		return nil
	}
	if hasRecords, err := dnsrecords.OfferTakeOver(ctx, daemon, c, consent.SkipsPrompt()); hasRecords {
		return err
	}
	if plan.Objects["certificate"] > 0 && !plan.Rehearsal {
		fmt.Fprintln(c.Out, "If the hosts have new addresses, change the DNS records of the names that this lists:\n    minictl route ls")
	}
	return nil
}

// awaitRoutes waits for the routes of a restored site, and prints what a request for each gets.
func awaitRoutes(ctx context.Context, c *console.Console, cl *client.Client) {
	services, err := cl.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		c.Warn([]string{"cannot tell whether the routes answer: " + c.Explain(err)})
		return
	}

	var specs []swarm.ServiceSpec
	for _, service := range services.Items {
		specs = append(specs, service.Spec)
	}
	route.Await(ctx, clusterapi.NewPoller(cl), c.Out, c.Err, specs, route.DefaultTimeout)
}

func describePlan(p api.BackupRestorePlan) string {
	source := fmt.Sprintf("backup %s of cluster %s", p.Backup.ID, p.Backup.Cluster)
	if p.Volume != nil {
		return strings.Join(append([]string{volume.DescribeRestore(*p.Volume, source)}, p.Notes...), "\n")
	}

	lines := []string{fmt.Sprintf("This restores %s, from %s (%s):", source, stamp(p.Backup.Time), ago(p.Backup.Time))}
	for _, lost := range slices.Sorted(maps.Keys(p.Hosts)) {
		lines = append(lines, fmt.Sprintf("  host     %s is replaced by %s", lost, p.Hosts[lost]))
	}
	for _, vol := range p.Volumes {
		lines = append(lines, fmt.Sprintf("  volume   %s on %s: %s, as of %s", vol.Volume, vol.Host, units.HumanSize(float64(vol.Size)), stamp(vol.Time)))
	}
	for _, name := range p.Services {
		lines = append(lines, "  service  "+name)
	}

	var counts []string
	for _, noun := range slices.Sorted(maps.Keys(p.Objects)) {
		if n := p.Objects[noun]; n == 1 {
			counts = append(counts, "1 "+noun)
		} else if n > 1 {
			counts = append(counts, fmt.Sprintf("%d %ss", n, noun))
		}
	}
	if len(counts) > 0 {
		lines = append(lines, "  and "+strings.Join(counts, ", "))
	}
	return strings.Join(append(lines, p.Notes...), "\n")
}
