package cli_test

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestAlertCommands(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("GET /cluster/alerts", clitest.JSON(200, `[{"Name":"ops","Type":"slack","Error":"connection refused"}]`))
	d.Handle("GET /cluster/history", clitest.JSON(200, `[{"code":"host-down"},{"code":"disk-full"}]`))

	for args, want := range map[string]string{
		"alert ls -q":            "ops\n",
		"alert ls --format json": `{"LastMessage":"-","Name":"ops","Status":"failing: connection refused","Type":"slack"}` + "\n",
		"cluster status --history --format {{.Code}}": "host-down\ndisk-full\n",
	} {
		if r := clitest.Run(t, d, strings.Fields(args)...); r.Out != want {
			t.Errorf("%s: %+v", args, r)
		}
	}

	const url = "https://receiver.invalid/SECRET"
	for args, want := range map[string]string{
		"alert add " + url:                             "minictl alert add NAME URL",
		"alert rm ops " + url:                          "invalid name",
		"alert test " + url:                            "invalid name",
		"alert add ops":                                "the URL is empty",
		"alert silence tonight":                        "use a duration",
		"alert add ops --heartbeat --type ntfy " + url: "cannot be combined",
	} {
		r := clitest.Run(t, d, strings.Fields(args)...)
		if r.Code == 0 || !strings.Contains(r.Err, want) || strings.Contains(r.Out+r.Err, "SECRET") {
			t.Errorf("%s: %+v", args, r)
		}
	}
}
