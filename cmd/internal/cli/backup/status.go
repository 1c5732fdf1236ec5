package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func newStatusCommand(c *console.Console) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:                   "status [OPTIONS]",
		Short:                 "Show the backup settings, the last backup and what it left out",
		Example:               "  minictl backup status",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			if format != "" && format != formatter.JSONFormatKey {
				return fmt.Errorf("invalid format %q: use json", format)
			}
			status, err := clusterapi.New(cl).BackupStatus(ctx)
			if err != nil {
				return err
			}
			if format != "" {
				return json.NewEncoder(c.Out).Encode(status)
			}
			writeStatus(c.Out, status)
			return nil
		}),
	}
	cmd.Flags().StringVar(&format, "format", "", "Format output: 'json'")
	return cmd
}

func writeStatus(w io.Writer, s api.BackupStatus) {
	line := func(label, value string) { fmt.Fprintf(w, "%-13s %s\n", label+":", value) }
	line("Repository", s.Repository)
	line("Cluster", s.Cluster)
	line("Taken", describeInterval(s.Every)+", by "+s.Host)
	line("Kept", describeKeep(s.Keep))
	if s.Last == nil {
		line("Last backup", "none")
	} else {
		line("Last backup", fmt.Sprintf("%s, %s, %s", s.Last.ID, ago(s.Last.Time), units.HumanSize(float64(s.Last.Size))))
		line("Volumes", cmp.Or(strings.Join(s.Last.Volumes, ", "), "none"))
	}
	for _, what := range s.LeftOut {
		line("Left out", what)
	}
	if s.Running {
		line("Under way", "a backup, a check or a restore")
	}
	if !s.Next.IsZero() {
		line("Next backup", stamp(s.Next))
	}
	if !s.Checked.IsZero() {
		line("Last check", ago(s.Checked))
	}
	writeProblems(w, s.Problems)
}

func writeProblems(w io.Writer, problems []api.Finding) {
	for _, finding := range problems {
		fmt.Fprintf(console.PrintableWriter(w), "\n%s\n    %s\n", finding.Cause, cmp.Or(finding.Cure, finding.Advice))
	}
}

func describeInterval(every time.Duration) string {
	if every == 0 {
		return "only on request"
	}
	return "every " + api.CopySchedule{Every: every}.Interval()
}

func describeKeep(keep api.BackupKeep) string {
	if keep.All {
		return "all"
	}
	return fmt.Sprintf("the last %d, and %d daily, %d weekly and %d monthly ones", keep.Last, keep.Daily, keep.Weekly, keep.Monthly)
}
