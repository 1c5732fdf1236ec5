package system

import (
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// newDiskTable returns a writer with the column widths of Docker's tables.
func newDiskTable(out io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(out, 10, 1, 3, ' ', 0) }

// writeSummaryWithLogs prints Docker's summary with one more row.
func writeSummaryWithLogs(docker formatter.DiskUsageContext, logs []api.LogUsage) error {
	table := newDiskTable(docker.Output)
	fmt.Fprintln(table, "TYPE\tTOTAL\tACTIVE\tSIZE\tRECLAIMABLE")
	docker.Output = table
	docker.Format = "{{.Type}}\t{{.TotalCount}}\t{{.Active}}\t{{.Size}}\t{{.Reclaimable}}"
	if err := docker.Write(); err != nil {
		return err
	}

	var active, size, reclaimable int64
	for _, log := range logs {
		size += log.Size
		if log.Active {
			active++
		} else {
			reclaimable += log.Size
		}
	}

	share := ""
	if size > 0 {
		share = fmt.Sprintf(" (%d%%)", reclaimable*100/size)
	}
	fmt.Fprintf(table, "Logs\t%d\t%d\t%s\t%s%s\n", len(logs), active, units.HumanSize(float64(size)), units.HumanSize(float64(reclaimable)), share)
	return table.Flush()
}

// writeDetailsWithLogs prints Docker's verbose tables, and then one of the logs.
func writeDetailsWithLogs(docker formatter.DiskUsageContext, logs []api.LogUsage) error {
	if err := docker.Write(); err != nil {
		return err
	}

	table := newDiskTable(docker.Output)
	fmt.Fprint(table, "\nLogs space usage:\n\nCONTAINER\tSIZE\n")
	for _, log := range logs {
		fmt.Fprintf(table, "%s\t%s\n", console.Printable(log.Container), units.HumanSize(float64(log.Size)))
	}
	return table.Flush()
}
