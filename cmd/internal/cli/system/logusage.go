package system

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// newDiskTable returns a writer with the column widths of Docker's tables.
func newDiskTable(out io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(out, 10, 1, 3, ' ', 0) }

// otherUsage is what Docker's tables leave out.
type otherUsage struct {
	logs []api.LogUsage
	data []api.DataUsage
}

// writeSummary prints Docker's summary with more rows.
func writeSummary(docker formatter.DiskUsageContext, more otherUsage) error {
	logs := more.logs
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
	for _, data := range more.data {
		fmt.Fprintf(table, "%s\t-\t-\t%s\t0B\n", console.Printable(data.Type), units.HumanSize(float64(data.Size)))
	}
	return table.Flush()
}

// writeVerboseUsage prints Docker's verbose tables, and then those of the copies and the logs.
func writeVerboseUsage(docker formatter.DiskUsageContext, more otherUsage) error {
	if err := docker.Write(); err != nil {
		return err
	}

	table := newDiskTable(docker.Output)
	for _, data := range more.data {
		if len(data.Volumes) > 0 {
			fmt.Fprintf(table, "\n%s space usage:\n\nVOLUME NAME\tSIZE\n", console.Printable(data.Type))
		}
		for _, name := range slices.Sorted(maps.Keys(data.Volumes)) {
			fmt.Fprintf(table, "%s\t%s\n", console.Printable(name), units.HumanSize(float64(data.Volumes[name])))
		}
	}

	fmt.Fprint(table, "\nLogs space usage:\n\nCONTAINER\tSIZE\n")
	for _, log := range more.logs {
		fmt.Fprintf(table, "%s\t%s\n", console.Printable(log.Container), units.HumanSize(float64(log.Size)))
	}
	return table.Flush()
}
