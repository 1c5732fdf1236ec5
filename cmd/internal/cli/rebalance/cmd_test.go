package rebalance_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/creack/pty"
	"github.com/docker/cli/cli/config"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

var (
	shop = api.ProjectMove{
		Project: "shop", From: "host1", To: "host2",
		Parts: []api.ProjectPart{{Host: "host1", Volumes: []string{"shop_data"}, Size: 2e9, Replaces: map[string][]string{"host2": {"shop_data"}}}},
	}
	blog = api.ProjectMove{Project: "blog", From: "host1", To: "host3", Parts: []api.ProjectPart{{Host: "host1"}}}
)

const (
	moved     = `{"stream": "Moved.\n"}`
	succeeded = `{"State": "` + string(api.ReleaseDeployed) + `"}`
)

// daemon plans the given moves, and ends each move of volumes and each operation with the given answers.
func daemon(t *testing.T, volumeMove, operation string, moves ...api.ProjectMove) *clitest.Daemon {
	t.Helper()
	d := clitest.Start(t)
	d.Handle("POST /cluster/rebalance-plan", func(w http.ResponseWriter, r *http.Request) {
		var req api.RebalanceRequest
		json.NewDecoder(r.Body).Decode(&req)
		plan := api.RebalancePlan{
			Staying: []api.StayingProject{{Project: "mail", Host: "host1", Why: "mail_smtp mounts /srv"}, {Project: "wiki", Host: "host1"}},
			Hosts:   []api.RebalancedHost{{Name: "host2", ProjectsAfter: 1, RoomAfter: 3e9}, {Name: "host4", Projects: 1, ProjectsAfter: 1}},
		}
		for _, move := range moves {
			if !req.LeavesVolumes || !move.MovesVolumes() {
				plan.Moves = append(plan.Moves, move)
			}
		}
		json.NewEncoder(w).Encode(plan)
	})
	d.Handle("GET /cluster/stacks/{id}/dependencies", clitest.JSON(200, `{}`))
	d.Handle("POST /volumes/move", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, volumeMove) })
	d.Handle("POST /cluster/operations", clitest.JSON(200, `{"Rollout": {"ID": "op"}}`))
	d.Handle("GET /cluster/operations/op", clitest.JSON(200, operation))
	return d
}

// changes lists the requests that move something.
func changes(d *clitest.Daemon) string {
	var all []string
	for _, r := range d.Log() {
		var op api.StackOperation
		json.Unmarshal([]byte(r.Body), &op)
		switch r.Path {
		case "/volumes/move":
			all = append(all, "volumes")
		case "/cluster/operations":
			all = append(all, op.Stack+">"+op.Host)
		}
	}
	return strings.Join(all, " ")
}

func TestDryRun(t *testing.T) {
	d := daemon(t, moved, succeeded, shop, blog)
	const want = `Plan:
  move     shop from host1 to host2
           with the volume shop_data (2GB), whose services stop for a moment
           That replaces the old copy of shop_data that an earlier move has left there.
  move     blog from host1 to host3
  leave    mail on host1: mail_smtp mounts /srv
  leave    wiki: no other host is empty enough to gain by a move
host2 then has 1 project instead of 0, and 3GB of memory to spare.
This was a dry run: nothing was changed.
`
	if r := clitest.Run(t, d, "cluster", "rebalance", "--dry-run", "--yes"); r.Code != 0 || r.Out != want || changes(d) != "" {
		t.Errorf("got %+v after %q, want\n%s", r, changes(d), want)
	}
}

func TestVolumesMoveOnlyWithConsent(t *testing.T) {
	for flags, want := range map[string]struct{ changes, text string }{
		"":                   {"blog>host3", "To move those of shop, run:\n    minictl cluster rebalance --yes\n"},
		"--confirm shop":     {"blog>host3", "minictl cluster rebalance --yes --confirm shop\n"},
		"--no-volumes --yes": {"blog>host3", "blog serves on host3.\n"},
		"--yes":              {"volumes shop>host2 blog>host3", "blog serves on host3.\n"},
	} {
		d := daemon(t, moved, succeeded, shop, blog)
		r := clitest.RunInput(t, d, "y\n", append([]string{"cluster", "rebalance"}, strings.Fields(flags)...)...)
		if r.Code != 0 || changes(d) != want.changes || !strings.HasSuffix(r.Out, want.text) || strings.Contains(r.Out, "[y/N]") {
			t.Errorf("%q: got %+v after %q, want %+v", flags, r, changes(d), want)
		}
	}
}

// runAtTerminal runs the command for a user who types an answer.
func runAtTerminal(t *testing.T, d *clitest.Daemon, typed string) (out string, code int) {
	t.Helper()
	keyboard, tty, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer keyboard.Close()
	defer tty.Close()
	if _, err := keyboard.WriteString(typed); err != nil {
		t.Fatal(err)
	}

	config.SetDir(t.TempDir())
	var output strings.Builder
	code = cli.Main(t.Context(), []string{"--host", d.Host, "cluster", "rebalance"}, cli.Streams{In: tty, Out: &output, Err: tty})
	return output.String(), code
}

func TestAsksAtATerminalBeforeMovingVolumes(t *testing.T) {
	const endOfInput = "\x04"
	for name, c := range map[string]struct {
		moves   []api.ProjectMove
		typed   string
		asks    bool
		code    int
		changes string
	}{
		"yes":        {[]api.ProjectMove{shop, blog}, "y\n", true, 0, "volumes shop>host2 blog>host3"},
		"no":         {[]api.ProjectMove{shop, blog}, "n\n", true, 1, ""},
		"only Enter": {[]api.ProjectMove{shop, blog}, "\n", true, 1, ""},
		"Ctrl-D":     {[]api.ProjectMove{shop, blog}, endOfInput, true, 1, ""},
		"no volumes": {[]api.ProjectMove{blog}, "n\n", false, 0, "blog>host3"},
	} {
		d := daemon(t, moved, succeeded, c.moves...)
		out, code := runAtTerminal(t, d, c.typed)
		plan, _, hasAsked := strings.Cut(out, "[y/N]")
		if hasAsked != c.asks || code != c.code || changes(d) != c.changes || c.asks && !strings.Contains(plan, "the volume shop_data") {
			t.Errorf("%s: exit code %d after %q:\n%s", name, code, changes(d), out)
		}
	}
}

func TestFailures(t *testing.T) {
	down := shop
	down.Services = []string{"shop_db"} // the daemon has no such service
	failed := `{"State": "` + string(api.ReleaseFailed) + `", "Error": "web has failed"}`

	for name, c := range map[string]struct {
		first                 api.ProjectMove
		volumeMove, operation string
		changes, text         string
	}{
		"the services stay with their volumes": {shop, `{"errorDetail": {"message": "no space"}}`, succeeded, "volumes blog>host3", "shop: no space"},
		"a service does not move":              {shop, moved, failed, "volumes shop>host2 blog>host3", "shop: web has failed"},
		"a project that is down ends the run":  {down, moved, succeeded, "volumes shop>host2", "stopped, because shop does not serve"},
	} {
		d := daemon(t, c.volumeMove, c.operation, c.first, blog)
		r := clitest.Run(t, d, "cluster", "rebalance", "--yes")
		if r.Code != 1 || changes(d) != c.changes || !strings.Contains(r.Err, c.text) || strings.Contains(r.Out, "shop serves") {
			t.Errorf("%s: got %+v after %q", name, r, changes(d))
		}
	}
}
