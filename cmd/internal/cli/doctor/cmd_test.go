package doctor

import (
	"bytes"
	"errors"
	"testing"

	"github.com/docker/cli/cli/streams"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// TestWrite checks the text and the exit status for each kind of report.
func TestWrite(t *testing.T) {
	steps := []api.DoctorStep{{What: "host1 - host2", Result: api.StepOK, Detail: "packets of 1500 bytes"}, {What: "host1 - host10", Result: api.StepFailed, Detail: "tunnel-port"}}
	closed := api.Finding{Severity: api.SeverityError, Cause: "host10 drops them.", Cure: "ufw allow 4789/udp", On: "host10"}
	for _, c := range []struct {
		name   string
		report api.DoctorReport
		req    api.DoctorRequest
		want   string
		code   int
	}{
		{"healthy", api.DoctorReport{Steps: steps[:1]}, api.DoctorRequest{}, "host1 - host2  ok: packets of 1500 bytes\n\nNothing is wrong.\n", 0},
		{"on another host", api.DoctorReport{Self: "host1", Steps: steps, Findings: []api.Finding{closed}}, api.DoctorRequest{},
			"host1 - host2   ok: packets of 1500 bytes\nhost1 - host10  failed: tunnel-port\n\nhost10 drops them.\nType on host10:\n\n    ufw allow 4789/udp\n", 2},
		{"here", api.DoctorReport{Self: "host10", Findings: []api.Finding{closed}}, api.DoctorRequest{},
			"host10 drops them.\nType here, on host10:\n\n    ufw allow 4789/udp\n", 2},
		{"a warning without a command, and a note", api.DoctorReport{Findings: []api.Finding{{Severity: api.SeverityWarning, Cause: "A.", Advice: "B."}, {Severity: api.SeverityNote, Cause: "C."}}}, api.DoctorRequest{},
			"A.\nB.\n\nNote: C.\n", 1},
		{"a note alone", api.DoctorReport{Findings: []api.Finding{{Severity: api.SeverityNote, Cause: "C."}}}, api.DoctorRequest{To: "web"},
			"Nothing is wrong.\n\nNote: C.\n", 0},
		{"a lone host", api.DoctorReport{}, api.DoctorRequest{},
			"Nothing is wrong with this host. To check whether it could form a cluster with another, run minictl doctor --host ADDRESS.\n", 0},
		{"a skipped check", api.DoctorReport{Steps: []api.DoctorStep{{What: "a - b", Result: api.StepSkipped}}}, api.DoctorRequest{},
			"a - b  skipped\n\nNo problem was found, but some checks were skipped.\n", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			var b bytes.Buffer
			write(streams.NewOut(&b), func(_, text string) string { return text }, c.report, c.req)
			if b.String() != c.want {
				t.Errorf("%s\nwant\n%s", &b, c.want)
			}
			code := 0
			if exit := (*console.ExitError)(nil); errors.As(exitCode(c.report), &exit) {
				code = exit.Code
			}
			if code != c.code {
				t.Errorf("code %d, want %d", code, c.code)
			}
		})
	}

	if got, want := wrap("one two three", 7), "one two\nthree"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
