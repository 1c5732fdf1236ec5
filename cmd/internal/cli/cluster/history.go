package cluster

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
	"github.com/minictl/minictl/cmd/internal/cli/inspect"
)

// historyEntry is a problem, or a replica's exit.
type historyEntry struct {
	api.ProblemRecord
	Exit *api.ReplicaExit `json:"exit,omitempty"`
}

// runHistory prints the last week's problems and exits, for cluster status --history.
func runHistory(ctx context.Context, cl *clusterapi.Client, c *console.Console, o console.ListOptions) error {
	problems, err := cl.ProblemHistory(ctx)
	if err != nil {
		return err
	}
	history, err := cl.Exits(ctx, api.ExitsRequest{Logs: true})
	if err != nil {
		return err
	}
	c.Warn([]string{history.Warning})
	records := mergeHistory(problems, history.Exits)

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
	if err := c.Table(historyRows(records), o.NoTrunc, "SEVERITY"); err != nil {
		return err
	}
	if o.NoTrunc {
		failure.WriteLastLines(c.Out, history.Exits)
	} else {
		failure.WriteLatestLines(c.Out, history.Exits)
	}
	return nil
}

// mergeHistory returns the problems and the exits, the oldest first.
func mergeHistory(problems []api.ProblemRecord, exits []api.ReplicaExit) (entries []historyEntry) {
	for _, record := range problems {
		entries = append(entries, historyEntry{ProblemRecord: record})
	}
	for _, exit := range exits {
		record := api.ProblemRecord{
			Code: problem.ReplicaExited.Code, Severity: problem.ReplicaExited.Severity, Subject: exit.Replica(), Stack: exit.Stack,
			Headline: exit.Headline(), Cure: "minictl service logs " + exit.Service, Start: exit.First, End: exit.Time,
		}
		entries = append(entries, historyEntry{ProblemRecord: record, Exit: &exit})
	}
	slices.SortStableFunc(entries, func(a, b historyEntry) int { return a.Start.Compare(b.Start) })
	return entries
}

func historyRows(records []historyEntry) [][]string {
	const layout = "Jan 02 15:04:05"

	rows := [][]string{{"START", "END", "SEVERITY", "PROBLEM"}}
	for _, record := range records {
		end := "ongoing"
		if !record.End.IsZero() {
			end = record.End.Local().Format(layout)
		}
		headline := record.Headline
		if record.SeenFrom != "" {
			headline += " (seen from " + record.SeenFrom + ")"
		}
		rows = append(rows, []string{record.Start.Local().Format(layout), end, string(record.Severity), headline})
	}
	return rows
}
