package stats

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The web page shows events without a login, so their texts must not include a container's output.

// releaseEvents returns the stacks' releases (deployed versions).
func releaseEvents(stacks []*object.Stack) (events []api.StatsEvent) {
	for _, stack := range stacks {
		for _, release := range stack.Releases {
			text := fmt.Sprintf("Release %d of %s: %s", release.Number, stack.Name, release.State)
			if release.Error != "" {
				text += " (" + untrusted.Line(api.PlainTaskError(release.Error)) + ")"
			}
			events = append(events, api.StatsEvent{Kind: "release", Time: release.Time, Text: text})
		}
	}
	return events
}

// problemEvents returns an event for each problem. A headline is in the present tense, so the text adds whether it still holds.
func problemEvents(problems []api.ProblemRecord, now time.Time) (events []api.StatsEvent) {
	for _, record := range problems {
		event := api.StatsEvent{Kind: "problem", Time: record.Start, End: record.End, Text: record.Headline + " (resolved)"}
		if record.End.IsZero() {
			event.End = now
			event.Text = record.Headline + " (ongoing)"
		}
		events = append(events, event)
	}
	return events
}

// problemsAround returns the problems for a service's charts: its own, and those of its whole stack, the hosts and the cluster.
func problemsAround(service, stack string, problems []api.ProblemRecord, services []*object.Service) []api.ProblemRecord {
	owners := map[string]string{} // by a problem's subject
	for _, s := range services {
		owners[s.Spec.Name] = s.Spec.Name
		for route := range routesOf(s) {
			owners[route] = s.Spec.Name
		}
	}

	return slices.DeleteFunc(slices.Clone(problems), func(record api.ProblemRecord) bool {
		if record.Stack == "" && record.Cause == "" { // not of a service, although a host may have a service's name
			return false
		}
		owner := owners[record.Subject]
		if replica, _, isContainer := strings.Cut(record.Subject, " on "); isContainer {
			owner, _, _ = strings.Cut(replica, ".")
		}
		return record.Stack != stack || owner != "" && owner != service
	})
}

func killText(service string) string { return service + " ran out of memory" }

// withoutKillsOf removes the OOM kills that an exit already tells of. A kill of a process that its container survives has no exit.
// The time of a kill is only known to within a step.
func withoutKillsOf(exits []api.ReplicaExit, kills []api.StatsEvent, step time.Duration) []api.StatsEvent {
	margin := step + time.Minute
	hasExitNear := func(kill api.StatsEvent, at time.Time) bool {
		return slices.ContainsFunc(exits, func(exit api.ReplicaExit) bool {
			isNear := at.After(exit.First.Add(-margin)) && at.Before(exit.Time.Add(margin))
			return isNear && exit.Reason == api.TaskOutOfMemory && kill.Text == killText(exit.Service)
		})
	}
	return slices.DeleteFunc(kills, func(kill api.StatsEvent) bool { return hasExitNear(kill, kill.Time) && hasExitNear(kill, kill.End) })
}
