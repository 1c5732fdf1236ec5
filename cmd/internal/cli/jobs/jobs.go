// Package jobs prints the state of scheduled jobs, for which docker's tables have no columns.
package jobs

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Show prints the table of the named jobs. Without any it asks nothing.
func Show(ctx context.Context, c *console.Console, cl clusterapi.Dialer, names []string) error {
	if len(names) == 0 {
		return nil
	}

	all, err := clusterapi.New(cl).Jobs(ctx)
	if err != nil {
		return fmt.Errorf("list the scheduled jobs: %w", err)
	}
	return Write(c, slices.DeleteFunc(all, func(j api.ScheduledJob) bool { return !slices.Contains(names, j.Service) }))
}

// Write prints a table of jobs below other output, if there are any.
func Write(c *console.Console, all []api.ScheduledJob) error {
	if len(all) == 0 {
		return nil
	}

	now := time.Now()
	rows := [][]string{{"JOB", "SCHEDULE", "STATE", "LAST RUN", "NEXT RUN"}}
	for _, j := range all {
		rows = append(rows, []string{j.Service, j.Schedule, j.State(), j.LastRun(now), j.NextRun(now)})
	}

	fmt.Fprintln(c.Out)
	return c.Table(rows, false)
}
