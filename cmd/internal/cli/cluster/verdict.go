package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// writeVerdict prints the one-line verdict, then each finding with its remedy.
func writeVerdict(c *console.Console, st api.ClusterStatus, now time.Time) {
	color := console.Green
	if len(st.Findings) > 0 && st.Findings[0].IsProblem() { // the worst comes first
		color = severityColor(st.Findings[0])
	}
	fmt.Fprintf(c.Out, "%s\n\n", c.Paint(color, st.Verdict))

	local := localHost(st)
	for _, incident := range problem.Incidents(st.Findings) {
		writeFinding(c, "", incident.SeenFrom(local), now)
		for _, effect := range incident.Effects {
			writeFinding(c, "  ", effect.SeenFrom(local), now)
		}
	}

	if len(st.Findings) > 0 {
		fmt.Fprintln(c.Out)
	}
}

// localHost returns the name of the host that has answered, if --node is of no use there: it is alone, or a worker.
func localHost(st api.ClusterStatus) string {
	for _, node := range st.Nodes {
		if node.ID == st.Self && (len(st.Nodes) == 1 || node.NodeRole == api.RoleWorker) {
			return node.Name
		}
	}
	return ""
}

// writeFinding prints a finding's words, and then its cure on a line that is never broken.
func writeFinding(c *console.Console, indent string, f api.Finding, now time.Time) {
	text := problem.Describe(f)
	if !f.Since.IsZero() && f.ExplainedBy == "" {
		text.Title += " For " + strings.ToLower(units.HumanDuration(max(0, now.Sub(f.Since)))) + "."
	}
	mark := "-"
	if !f.IsProblem() { // the verdict does not count it
		mark = "- Note:"
	}

	c.SayIndented(indent, c.Paint(severityColor(f), mark)+" "+text.Title)
	c.SayIndented(indent+"  ", text.Detail)
	for _, line := range f.Log {
		fmt.Fprintf(c.Out, "%s    %s\n", indent, c.Paint(console.Dim, "| "+line))
	}
	c.SayIndented(indent+"  ", text.Advice)

	switch {
	case f.Cure == "":
	case f.On != "":
		fmt.Fprintf(c.Out, "%s    %s# %s\n", indent, f.On, f.Cure)
	case f.Cure == api.CureSeeStatus: // meant for readers of the web page
		c.SayIndented(indent+"  ", "The text below the table says why, and what to do.")
	default:
		fmt.Fprintf(c.Out, "%s    %s\n", indent, f.Cure)
	}
}

func severityColor(f api.Finding) string {
	return map[string]string{api.SeverityError: console.Red, api.SeverityWarning: console.Yellow, api.SeverityNote: console.Dim}[f.Severity]
}

// hasProblem reports whether a status shows more than notes.
func hasProblem(st api.ClusterStatus) bool {
	if slices.ContainsFunc(st.Findings, api.Finding.IsProblem) {
		return true
	}
	if st.Verdict != "" {
		return false
	}

	// A witness makes no findings of these.
	lacksLeader := st.State == "cluster" && st.Leader == "" && st.Store == ""
	return lacksLeader || slices.ContainsFunc(st.Nodes, func(n api.ClusterNodeStatus) bool { return n.Status != "Ready" })
}
