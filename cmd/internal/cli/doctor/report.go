package doctor

import (
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Write prints a report as minictl doctor does, for the commands that end with one.
func Write(c *console.Console, report api.DoctorReport, req api.DoctorRequest) {
	write(c.Out, c.Paint, report, req)
}
