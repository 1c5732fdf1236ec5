package deploy

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// failingRollout returns the states of a rollout, a second apart.
func failingRollout() []api.StackRollout {
	kept := api.ServiceProgress{Service: "db", Action: api.ActionKeep, Status: "running (1/1)", Begun: true, Done: true}
	migrating := api.ServiceProgress{Service: "migrate", Status: "starting (0/1)", Begun: true}
	migrated := api.ServiceProgress{Service: "migrate", Status: "completed", Begun: true, Done: true}
	waiting := api.ServiceProgress{Service: "web", Status: "waits for migrate"}
	starting := api.ServiceProgress{Service: "web", Status: "restarting after: a reason that is too long for its line", Begun: true}
	failed := api.ServiceProgress{Service: "web", Status: "\x1b[5mfailed", Begun: true}
	failed.Failure = &api.ServiceFailure{Why: "exit 3\a", Host: "h2", Log: "\x1b[2J\x1b]0;title\aoops"}
	back := api.ServiceProgress{Service: "web", Status: "running (1/1)", Begun: true, Done: true}

	return []api.StackRollout{
		{State: api.ReleaseDeploying, Services: []api.ServiceProgress{kept, migrating, waiting}},
		{State: api.ReleaseDeploying, Services: []api.ServiceProgress{kept, migrated, starting}},
		{State: api.ReleaseDeploying, Services: []api.ServiceProgress{kept, migrated, starting}, Warnings: []string{"mind"}},
		{State: api.ReleaseRolledBack, Services: []api.ServiceProgress{kept, migrated, failed}, Warnings: []string{"mind"}, Undone: []api.ServiceProgress{back}},
	}
}

// screenOf returns what a terminal shows after some output.
func screenOf(output string) string {
	var screen []string
	erased := regexp.MustCompile(`^\x1b\[(\d+)F\x1b\[J`)
	for line := range strings.Lines(output) {
		for m := erased.FindStringSubmatch(line); m != nil; m = erased.FindStringSubmatch(line) {
			n, _ := strconv.Atoi(m[1])
			screen, line = screen[:len(screen)-n], line[len(m[0]):]
		}
		screen = append(screen, line)
	}
	return strings.Join(screen, "")
}

func TestProgressSaysWhenVisitorsGetTheNewVersion(t *testing.T) {
	var out strings.Builder
	p := &progress{out: &out, err: &out}
	for i, want := range []int{0, 1, 1} {
		p.show(&api.StackRollout{State: api.ReleaseDeploying, Ready: true, Switched: i > 0}, time.Time{})
		if got := strings.Count(out.String(), "Visitors get the new version"); got != want {
			t.Errorf("after %d states, it has been said %d times, want %d", i+1, got, want)
		}
	}
}

func TestProgress(t *testing.T) {
	for name, c := range map[string]struct {
		height uint
		states int
		want   string
	}{
		"piped": {0, 4, "migrate: starting (0/1)\nweb: waits for migrate\nmigrate: completed\n" +
			"web: restarting after: a reason that is too long for its line\nWARNING: mind\n" +
			"web: failed\nA replica of web failed on h2: exit 3\noops\nRolling back\nweb: running (1/1)\n"},
		"under way": {24, 3, "WARNING: mind\n ✔ migrate    1.0s  completed\n   web        1.0s  restarting after: …\n"},
		"ended": {24, 4, "WARNING: mind\nA replica of web failed on h2: exit 3\noops\n ✔ migrate    1.0s  completed\n ✘ web        2.0s  failed\n" +
			"Rolling back\n ✔ web    0.0s  running (1/1)\n"},
		"a low terminal": {2, 2, "   web    0.0s  restarting after: a re…\n"},
	} {
		var out strings.Builder
		p := &progress{out: &out, err: &out, paint: func(_, text string) string { return text }}
		if c.height > 0 {
			p.size = func() (uint, uint) { return c.height, 40 }
		}

		for i, r := range failingRollout()[:c.states] {
			p.show(&r, time.Unix(int64(i+1), 0))
		}
		if got := screenOf(out.String()); got != c.want {
			t.Errorf("%s:\n%s\nwant\n%s", name, got, c.want)
		}
	}
}
