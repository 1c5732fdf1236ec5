package rebalance

import (
	"fmt"
	"strings"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// describe returns a plan as text.
func describe(plan api.RebalancePlan) string {
	if len(plan.Moves)+len(plan.Staying) == 0 {
		return "There are no projects to move."
	}
	lines := []string{"Plan:"}
	if len(plan.Moves) == 0 {
		lines = []string{"Nothing moves:"}
	}
	add := func(action, format string, args ...any) {
		lines = append(lines, fmt.Sprintf("  %-8s ", action)+fmt.Sprintf(format, args...))
	}

	for _, move := range plan.Moves {
		if move.From == move.To {
			add("reunite", "%s on %s", move.Project, move.To)
		} else {
			add("move", "%s from %s to %s", move.Project, move.From, move.To)
		}
		for _, part := range move.Parts {
			if len(part.Services) > 0 && part.Host != move.From {
				add("", "with %s from %s", strings.Join(part.Services, ", "), part.Host)
			}
			if len(part.Volumes) > 0 {
				add("", "with %s %s (%s), whose services stop for a moment", plural.Choose(part.Volumes, "the volume", "the volumes"),
					strings.Join(part.Volumes, ", "), size(part.Size))
			}
			if replaced := part.Replaces[move.To]; len(replaced) > 0 {
				add("", "That replaces the old copy of %s that an earlier move has left there.", strings.Join(replaced, ", "))
			}
		}
	}

	var wellPlaced []string
	for _, project := range plan.Staying {
		if project.Why == "" {
			wellPlaced = append(wellPlaced, project.Project)
		} else {
			add("leave", "%s on %s: %s", project.Project, project.Host, project.Why)
		}
	}
	if len(wellPlaced) > 0 {
		add("leave", "%s: no other host is empty enough to gain by a move", strings.Join(wellPlaced, ", "))
	}

	for _, host := range plan.Hosts {
		if host.ProjectsAfter != host.Projects {
			lines = append(lines, fmt.Sprintf("%s then has %s instead of %d, and %s of memory to spare.",
				host.Name, plural.Count(host.ProjectsAfter, "project"), host.Projects, size(max(host.RoomAfter, 0))))
		}
	}
	return console.Printable(strings.Join(lines, "\n"))
}

func size(bytes int64) string { return units.HumanSizeWithPrecision(float64(bytes), 3) }
