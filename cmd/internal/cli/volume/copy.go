package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/pkg/duration"
)

func newCopyCommand(c *console.Console) *cobra.Command {
	var req api.VolumeCopyRequest
	cmd := &cobra.Command{
		Use:   "copy [OPTIONS] VOLUME [HOST]",
		Short: "Take a copy of a volume, once or on a schedule",
		Long: `Take a copy of a volume while it is in use. The copy is a snapshot of all the
replica's volumes at one instant. Containers that write to them are paused while
the last changes are copied.

The copy is stored on HOST. By default it goes to another manager, or stays on
the volume's own host if there is none.`,
		Example: `  minictl volume copy pgdata host3
  minictl volume copy pgdata --every 15m
  minictl volume copy pgdata --every 0`,
		Args:                  console.Between(1, 2),
		ValidArgsFunction:     complete.Then(complete.ClusterVolumes(c), complete.Nodes(c)),
		DisableFlagsInUseLine: true,
	}

	fs := cmd.Flags()
	fs.StringVar(&req.From, "from", "", "Host to copy from, if several have a volume of that name")
	fs.Var((*duration.Flag)(&req.Every), "every", "Copy now, and repeat at this interval, such as 15m or 1d; 0 ends the schedule")
	fs.IntVar(&req.Keep, "keep", 0,
		fmt.Sprintf("Number of copies to keep (default: the schedule's, or %d and hourly and daily ones)", api.DefaultCopiesKept))
	fs.DurationVar(&req.MaxPause, "max-pause", 0,
		fmt.Sprintf("Fail rather than pause the containers for longer (default: the schedule's, or %s)", api.DefaultMaxPause))
	_ = cmd.RegisterFlagCompletionFunc("from", complete.NodeFlag(c))

	cmd.RunE = c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
		req.Volume = args[0]
		if len(args) > 1 {
			req.To = args[1]
		}
		if err := checkCopyFlags(fs, req); err != nil {
			return err
		}

		if fs.Changed("every") && req.Every == 0 {
			return endSchedule(ctx, c, clusterapi.New(cl), req.Volume)
		}

		progress, err := clusterapi.New(cl).VolumeCopy(ctx, req)
		if err != nil {
			return err
		}
		return Follow(c, progress, "minictl volume copies "+req.Volume+" shows whether the copy was taken")
	})
	return cmd
}

// checkCopyFlags refuses what the daemon would take for a flag that was left out.
func checkCopyFlags(fs *pflag.FlagSet, req api.VolumeCopyRequest) error {
	switch {
	case fs.Changed("keep") && req.Keep < 1:
		return fmt.Errorf("invalid --keep %d: at least 1 copy is kept; minictl volume copies rm %s removes them all", req.Keep, req.Volume)
	case fs.Changed("max-pause") && req.MaxPause <= 0:
		return fmt.Errorf("invalid --max-pause %s: a copy needs a pause, so allow one such as 2s", req.MaxPause)
	case fs.Changed("every") && req.Every == 0 && req != (api.VolumeCopyRequest{Volume: req.Volume}):
		return errors.New("--every 0 ends the schedule and copies nothing: leave out the host and the other options")
	}
	return nil
}

const howToEndDefault = "To end that, give it x-copies: false in the compose file, or list its target in the service's label " +
	api.LabelBackupExclude

func endSchedule(ctx context.Context, c *console.Console, cl *clusterapi.Client, volume string) error {
	all, err := statusOf(ctx, cl, volume)
	if err != nil {
		return err
	}

	i := slices.IndexFunc(all, func(s api.VolumeCopyStatus) bool { return s.Schedule != nil && !s.Schedule.Default })
	if i < 0 && slices.ContainsFunc(all, api.VolumeCopyStatus.HasDefaultSchedule) {
		return fmt.Errorf("volume %s is copied by default, because a service writes to it. %s", volume, howToEndDefault)
	}
	if err := cl.VolumeSchedule(ctx, api.CopySchedule{Volume: volume}); err != nil {
		return err
	}

	if i < 0 {
		fmt.Fprintf(c.Out, "Volume %s has no schedule.\n", volume)
		return nil
	}

	fmt.Fprintf(c.Out, "The schedule of volume %s has ended. Its copies stay until you run minictl volume copies rm %[1]s\n", volume)
	if now, _ := statusOf(ctx, cl, volume); slices.ContainsFunc(now, api.VolumeCopyStatus.HasDefaultSchedule) {
		fmt.Fprintf(c.Out, "It is copied by default from now on. %s.\n", howToEndDefault)
	}
	if stack := all[i].Schedule.Stack; stack != "" {
		c.Warn([]string{"the next deploy of " + stack + " starts it again, unless you remove x-copies from its file"})
	}
	return nil
}
