package compose

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
	"github.com/minictl/minictl/cmd/internal/cli/inspect"
)

// pointToExits prints the command that shows the last lines of the exits in the table.
func (p *project) pointToExits(rows []*psRow) {
	var names []string
	for _, row := range rows {
		// The hosts keep the lines for a week.
		isRecorded := row.Exits() > 0 && time.Since(row.exits().Time) < api.StatsKept
		if isRecorded && !slices.Contains(names, row.Service()) {
			names = append(names, row.Service())
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(p.c.Err, "\nFor the last lines before each exit:\n    %s ps --exits %s\n", p.command(), strings.Join(names, " "))
	}
}

// listExits prints the recorded exits of some services, for ps --exits.
func (p *project) listExits(ctx context.Context, services []service, format string) error {
	history, err := p.cluster.Exits(ctx, api.ExitsRequest{Stack: p.name, Logs: true})
	if err != nil {
		return err
	}
	p.c.Warn([]string{history.Warning})
	exits := slices.DeleteFunc(history.Exits, func(exit api.ReplicaExit) bool {
		return !slices.ContainsFunc(services, func(s service) bool { return s.Service.Spec.Name == exit.Service })
	})

	switch {
	case format != "" && format != formatter.TableFormatKey:
		for _, exit := range exits {
			if err := inspect.Print(p.c.Out, exit, format); err != nil {
				return err
			}
		}
	case len(exits) == 0:
		p.c.Say("No exit was recorded in the last 7 days.")
	default:
		p.c.Say("The exits of the last 7 days that nobody has asked for:")
		failure.WriteLastLines(p.c.Out, exits)
	}
	return nil
}
