package cluster

import (
	"context"
	"fmt"
	"io"

	"github.com/docker/cli/cli/command/formatter/tabwriter"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/inspect"
)

// runHistory prints the last week's problems, for cluster status --history.
func runHistory(ctx context.Context, cl *clusterapi.Client, c *console.Console, o console.ListOptions) error {
	records, err := cl.ProblemHistory(ctx)
	if err != nil {
		return err
	}

	if o.Format != "" {
		for _, record := range records {
			if err := inspect.Print(c.Out, record, o.Format); err != nil {
				return err
			}
		}
		return nil
	}

	if len(records) == 0 {
		c.Say("No problem was recorded in the last 7 days.")
		return nil
	}
	return c.List(o, "", func(out io.Writer, _ string) error { return writeHistory(out, records) }, "SEVERITY")
}

func writeHistory(out io.Writer, records []api.ProblemRecord) error {
	const layout = "Jan 02 15:04:05"

	w := tabwriter.NewWriter(out, 10, 1, 3, ' ', 0)
	fmt.Fprintln(w, "START\tEND\tSEVERITY\tPROBLEM")
	for _, record := range records {
		end := "ongoing"
		if !record.End.IsZero() {
			end = record.End.Local().Format(layout)
		}
		headline := record.Headline
		if record.SeenFrom != "" {
			headline += " (seen from " + record.SeenFrom + ")"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", record.Start.Local().Format(layout), end, record.Severity, headline)
	}
	return w.Flush()
}
