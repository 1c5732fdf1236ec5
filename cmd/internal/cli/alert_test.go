package cli_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestAlertCommands(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("GET /cluster/alerts", clitest.JSON(200, `[{"Name":"ops","Type":"slack","Error":"connection refused"}]`))
	d.Handle("GET /cluster/history", clitest.JSON(200, `[{"code":"host-down"},{"code":"disk-full"}]`))
	d.Handle("GET /cluster/exits", clitest.JSON(200, `{}`))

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

func TestHistoryHasExits(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("GET /cluster/history", clitest.JSON(200, `[{"code":"host-down","start":"2026-01-02T12:00:00Z"}]`))
	exit := `{"Service":"web","Slot":1,"Host":"h1","Count":%d,"Code":137,"Reason":"out of memory","First":"2026-01-0%dT00:00:00Z","Log":["%s"]}`
	exits := []string{fmt.Sprintf(exit, 1, 1, "old"), fmt.Sprintf(exit, 1, 3, "first"), fmt.Sprintf(exit, 9, 4, "last")}
	d.Handle("GET /cluster/exits", clitest.JSON(200, `{"Exits":[`+strings.Join(exits, ",")+`]}`))

	for args, want := range map[string]string{
		"--format {{.Code}}": `^replica-exited\nhost-down\nreplica-exited\nreplica-exited\n$`,
		"":                   `^[^|]*\| first\n\n.*web.1 on h1 exited 9 times, last with code 137: out of memory\n +\| last\n\n.*1 earlier exit`,
		"--no-trunc":         `(?s)\| old.*\| first.*\| last\n$`,
	} {
		if r := clitest.Run(t, d, strings.Fields("cluster status --history "+args)...); !regexp.MustCompile(want).MatchString(r.Out) {
			t.Errorf("%s: %+v", args, r)
		}
	}
}
