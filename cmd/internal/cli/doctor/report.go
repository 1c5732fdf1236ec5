package doctor

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Write prints a report as minictl doctor does, for the commands that end with one.
func Write(c *console.Console, report api.DoctorReport, req api.DoctorRequest) {
	local := report.Self
	if c.Daemon.Node != "" {
		local = "" // a command without --node would go to another host than the one that has answered
	}
	report.Findings = slices.Clone(report.Findings)
	for i, f := range report.Findings {
		report.Findings[i] = f.SeenFrom(local)
	}
	write(c.Out, c.Paint, report, req)
}
