package failure

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// latestPerService covers a crash loop, which has one record for its first exit and one for the others.
const latestPerService = 2

// ExitsToShow returns a task's exits, unless the last one is that of a program which has done its work, or their container is gone.
func ExitsToShow(task swarm.Task) api.TaskExits {
	exits := api.ExitsOf(task)
	policy := cmp.Or(task.Spec.RestartPolicy, &swarm.RestartPolicy{})
	isOneShot := policy.Condition == swarm.RestartPolicyConditionNone || policy.Condition == swarm.RestartPolicyConditionOnFailure
	hasDoneItsWork := exits.Err == "" && (isOneShot || api.Periodic(task.Spec))
	if hasDoneItsWork || exits.Removed {
		return api.TaskExits{}
	}
	return exits
}

// Exits sums up the exits of a task that has some, for a table's cell.
func Exits(exits api.TaskExits) string {
	if exits.Count == 1 {
		return "exited " + LastExit(exits)
	}
	return fmt.Sprintf("%d exits, last %s", exits.Count, LastExit(exits))
}

// LastExit returns the code and the age of a task's last exit, as docker ps words them.
func LastExit(exits api.TaskExits) string {
	return fmt.Sprintf("(%d) %s ago", exits.Code, strings.ToLower(units.HumanDuration(time.Since(exits.Time))))
}

// WriteLastLines prints each exit with its last lines, after an empty line.
func WriteLastLines(out io.Writer, exits []api.ReplicaExit) {
	for _, exit := range exits {
		fmt.Fprintf(out, "\n%s  %s\n", exit.Time.Local().Format("Jan 02 15:04:05"), console.Printable(exit.Headline()))
		for _, line := range exit.Log {
			fmt.Fprintln(out, "    | "+console.Printable(line))
		}
		if len(exit.Log) == 0 {
			fmt.Fprintln(out, "    Its log has no lines of that run.")
		}
	}
}

// WriteLatestLines is like WriteLastLines, for only the latest exits of each service. The exits are ordered oldest first.
func WriteLatestLines(out io.Writer, exits []api.ReplicaExit) {
	var latest []api.ReplicaExit
	perService := map[string]int{}
	for _, exit := range slices.Backward(exits) {
		perService[exit.Service]++
		if perService[exit.Service] <= latestPerService {
			latest = append(latest, exit)
		}
	}
	slices.Reverse(latest)

	WriteLastLines(out, latest)
	if omitted := len(exits) - len(latest); omitted > 0 {
		fmt.Fprintf(out, "\nFor the lines of %s:\n    minictl cluster status --history --no-trunc\n", plural.Count(omitted, "earlier exit"))
	}
}
