package volume

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/losthost"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

func newRestoreCommand(c *console.Console) *cobra.Command {
	var req api.VolumeRestoreRequest
	var consent losthost.Consent
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "restore [OPTIONS] VOLUME",
		Short: "Restore a volume from a copy",
		Long: `Restore a volume from a copy, by default the newest. Volumes that were copied
together are restored together.

The command says how much time you will lose, and asks you to confirm. The
current data is not deleted.

With --as, the copy becomes a new volume, and services are not touched.`,
		Example: `  minictl volume restore pgdata
  minictl volume restore pgdata --at 2h
  minictl volume restore pgdata --at 2h --as rescue
  minictl volume restore pgdata --from host3 --to host2 --yes`,
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.Then(complete.ClusterVolumes(c), complete.None),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			req.Volume = args[0]
			return runRestore(ctx, c, cl, req, consent, dryRun)
		}),
	}

	addWhichFlags(c, cmd, &req.CopyRef)
	cmd.Flags().StringVar(&req.To, "to", "", "Host to restore on (default: the volume's if that is up, or else the copy's)")
	cmd.Flags().BoolVar(&req.Only, "only", false, "Do not restore the other volumes that were copied together with this one")
	AddAsFlag(cmd.Flags(), &req.As)
	consent.AddFlags(cmd.Flags())
	console.AddDryRunFlag(cmd.Flags(), &dryRun)
	_ = cmd.RegisterFlagCompletionFunc("to", complete.NodeFlag(c))
	return cmd
}

func runRestore(
	ctx context.Context, c *console.Console, docker *client.Client, req api.VolumeRestoreRequest, consent losthost.Consent, dryRun bool,
) error {
	cl := clusterapi.New(docker)
	plan, err := cl.VolumeRestorePlan(ctx, req)
	if err != nil {
		return err
	}
	if err := consent.CheckPlan(ctx, c, docker, &plan); err != nil {
		return err
	}

	if dryRun {
		c.PrintDryRun(describeRestore(plan))
		return nil
	}
	if consent.SkipsPrompt() || req.As != "" {
		fmt.Fprintln(c.Out, console.Printable(describeRestore(plan)))
	} else if ok, err := c.Confirm(ctx, false, describeRestore(plan)); !ok {
		return cmp.Or(err, errDeclined)
	}

	// While the question was open, a newer copy may have been taken or a host may have returned.
	confirmed := api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: req.Volume, From: plan.Copy.Host, ID: plan.Copy.ID}, To: plan.To}
	confirmed.With = append([]string{}, plan.Copy.With...)
	confirmed.Only = req.Only
	confirmed.As = req.As
	progress, err := cl.VolumeRestore(ctx, confirmed)
	if err != nil {
		return err
	}
	if req.As != "" {
		return Follow(c, progress, "repeat the command")
	}

	repeat := fmt.Sprintf("minictl volume restore %s --from %s --at %s --to %s", req.Volume, plan.Copy.Host, short(plan.Copy.ID), plan.To)
	if req.Only {
		repeat += " --only"
	}
	if err := Follow(c, progress, "to be sure, repeat the restore: "+repeat); err != nil {
		return err
	}
	xcopies.WarnOfRisks(ctx, cl, c.Err, append(confirmed.With, req.Volume))
	return nil
}

func describeRestore(p api.VolumeRestorePlan) string {
	return DescribeRestore(p, fmt.Sprintf("copy %s on %s", short(p.Copy.ID), p.Copy.Host))
}

// DescribeRestore returns the question before a restore. source says where the data comes from.
func DescribeRestore(p api.VolumeRestorePlan, source string) string {
	if p.As != "" {
		line := fmt.Sprintf("This creates %s on %s, from %s: %s as of %s.", p.As, p.To, source, p.Copy.Volume, stamp(p.Copy.Time))
		return strings.Join(append([]string{line}, p.Notes...), "\n")
	}

	volumes := strings.Join(append([]string{p.Copy.Volume}, p.Copy.With...), ", ")
	lines := []string{
		fmt.Sprintf("This restores %s on %s, from %s.", volumes, p.To, source),
		fmt.Sprintf("What was written in the last %s, since %s, is lost.", p.Lost.Round(time.Second), stamp(p.Copy.Time)),
	}

	if len(p.Replicas) > 0 {
		lines = append(lines, "Replicas that restart on the restored data: "+strings.Join(p.Replicas, ", ")+".")
	}

	switch p.Home {
	case "":
	case p.To:
		lines = append(lines, "The present data, if there is any, is kept as a copy until you remove it.")
	default:
		lines = append(lines, "The present data stays on "+p.Home+", as a copy, until you remove it.")
	}
	if other := p.Alternative; other != nil {
		lines = append(lines, fmt.Sprintf("Note: the volume %s after its copy of %s (%s). To restore that one instead:\n  %s",
			other.LastBefore, stamp(other.Time), size(other.Size), other.RestoreCommand()))
	}
	lines = append(lines, p.Notes...)
	if p.HomeDown {
		lines = append(lines, "Switch "+p.Home+" off first: if it is only cut off, its containers go on accepting writes that will be lost.")
	}
	return strings.Join(lines, "\n")
}
