package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/docker/go-units"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
)

func newStatsCommand(c *console.Console) *cobra.Command {
	var since, until, format string
	cmd := &cobra.Command{
		Use:   "stats [OPTIONS] [SERVICE]",
		Short: "Show the past load of hosts, services and routes",
		Long: `Show the average and peak load during a period in the last week, with that
period's releases, problems and crashes. For a service, 100% CPU is one core.
minictl dashboard shows the same data as charts.`,
		Example:               "  minictl cluster stats --since 12h\n  minictl cluster stats --since 7d --format json shop_web",
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.Then(complete.Services(c), complete.None),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) (err error) {
			if format != "table" && format != "json" {
				return fmt.Errorf("invalid format %q: choose table or json", format)
			}
			req := api.StatsRequest{Service: cmp.Or(args...)}
			if req.Since, err = parsePast(since); err != nil {
				return err
			}
			if req.Until, err = parsePast(until); err != nil {
				return err
			}

			stats, err := clusterapi.New(cl).Stats(ctx, req)
			if err != nil {
				return err
			}
			if stats.Warning != "" {
				c.Warn([]string{stats.Warning})
			}
			if format == "json" {
				return json.NewEncoder(c.Out).Encode(stats)
			}
			if err := writeStats(c.Out, stats); err != nil {
				return err
			}
			return writeLinesOfExits(ctx, c.Out, clusterapi.New(cl), req, stats)
		}),
	}
	cmd.Flags().StringVar(&since, "since", "", `Start of the period, such as "12h", "7d" or "2026-01-02T22:00" (default: an hour before its end)`)
	cmd.Flags().StringVar(&until, "until", "", "End of the period (default: now)")
	cmd.Flags().StringVar(&format, "format", "table", "Format output: 'table' or 'json'")
	return cmd
}

// parsePast parses a time or a duration before now, as docker logs --since does, and also a number of days such as 7d.
// Empty text gives the zero time, which selects the daemon's default.
func parsePast(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if days, err := strconv.ParseUint(strings.TrimSuffix(text, "d"), 10, 16); err == nil && strings.HasSuffix(text, "d") {
		return time.Now().AddDate(0, 0, -int(days)), nil
	}

	at, err := filters.Until(strings.Replace(text, " ", "T", 1))
	if err != nil {
		return at, fmt.Errorf("invalid time %q: use a duration such as 12h or 7d, or a time such as 2026-01-02T22:00", text)
	}
	return at, nil
}

// writeStats prints a table for each kind of subject (hosts, services and HTTP routes), and then the events. The
// subjects must be grouped by kind.
func writeStats(out io.Writer, stats api.Stats) error {
	const dated = "Jan 2 15:04"
	layout := "15:04"
	if stats.Until.Sub(stats.Since) > 24*time.Hour {
		layout = dated
	}

	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintf(w, "From %s to %s: mean / peak (its time)\n", stats.Since.Local().Format(dated), stats.Until.Local().Format(dated+" MST"))
	if len(stats.Subjects) == 0 {
		fmt.Fprintln(w, "\nThis manager has recorded nothing in that period. The first values take a minute or two.")
	}

	for i, s := range stats.Subjects {
		if i == 0 || s.Kind != stats.Subjects[i-1].Kind {
			header := strings.ToUpper(string(s.Kind) + "\t" + strings.Join(s.Kind.Metrics(), "\t"))
			fmt.Fprintln(w, "\n"+strings.NewReplacer("REQUESTS", "REQUESTS/MIN", "ERRORS", "5XX/MIN").Replace(header))
		}
		fmt.Fprint(w, console.Printable(s.Name))
		for _, name := range s.Kind.Metrics() {
			m := s.Metrics[name]
			if m.PeakAt.IsZero() { // nothing was measured
				fmt.Fprint(w, "\t-")
				continue
			}
			fmt.Fprintf(w, "\t%s / %s (%s)", formatMetric(s.Kind, name, m.Mean), formatMetric(s.Kind, name, m.Peak), m.PeakAt.Local().Format(layout))
		}
		fmt.Fprintln(w)
	}

	if len(stats.Events) > 0 {
		fmt.Fprintln(w, "\nTIME\tEVENT")
	}
	for _, event := range stats.Events {
		when := event.Time.Local().Format(dated)
		if event.End.Sub(event.Time) > time.Minute {
			when += " to " + event.End.Local().Format(layout)
		}
		fmt.Fprintf(w, "%s\t%s\n", when, console.Printable(event.Text))
	}
	return w.Flush()
}

// writeLinesOfExits prints the last lines of the exits among the events.
func writeLinesOfExits(ctx context.Context, out io.Writer, cl *clusterapi.Client, req api.StatsRequest, stats api.Stats) error {
	if !slices.ContainsFunc(stats.Events, func(event api.StatsEvent) bool { return event.Kind == api.EventExit }) {
		return nil
	}
	history, err := cl.Exits(ctx, api.ExitsRequest{Service: req.Service, Since: stats.Since, Logs: true})
	if err != nil {
		return err
	}
	isLater := func(exit api.ReplicaExit) bool { return !req.Until.IsZero() && !exit.First.Before(req.Until) }
	failure.WriteLatestLines(out, slices.DeleteFunc(history.Exits, isLater))
	return nil
}

func formatMetric(kind api.StatsKind, name string, value float32) string {
	number := func(n float32) string {
		if n < 10 {
			return fmt.Sprintf("%.1f", n)
		}
		return fmt.Sprintf("%.0f", n)
	}

	switch {
	case kind == api.StatsHost || name == api.MetricCPU:
		return number(value) + "%"
	case name == api.MetricMemory:
		return units.BytesSize(float64(value))
	case name == api.MetricRequests || name == api.MetricErrors:
		return number(value)
	case value < 1: // the remaining metrics are response times in seconds
		return number(1000*value) + "ms"
	}
	return number(value) + "s"
}
