package cli_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// An older daemon ignores the role. Its token is a manager's, and must be neither shown nor revoked.
func TestWorkerTokenOfAnOlderDaemon(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("/cluster/token", clitest.JSON(200, token()))

	r := clitest.Run(t, d, "cluster", "token", "--role", "worker", "--rotate")
	if r.Code != 1 || r.Out != "" || !strings.Contains(r.Err, "does not know workers") {
		t.Errorf("got %+v", r)
	}
	for _, call := range d.Log() {
		if call.Method == "POST" {
			t.Errorf("sent %+v", call)
		}
	}
}

// mixedNodes serves a voter, a manager without a vote, a trusted worker and a worker.
func mixedNodes(t *testing.T) *clitest.Daemon {
	d := clitest.Start(t)
	d.Handle("GET /cluster/status", clitest.JSON(200, `{"Nodes":[
		{"ID":"v","Name":"v","Status":"Ready","Role":"voter","NodeRole":"manager","Leader":true},
		{"ID":"m","Name":"m","Status":"Ready","Role":"learner","NodeRole":"manager"},
		{"ID":"t","Name":"t","Status":"Ready","Role":"learner","NodeRole":"trusted-worker"},
		{"ID":"w","Name":"w","Status":"Ready","Role":"worker","NodeRole":"worker"}]}`))

	var all []string
	for id, role := range map[string]string{"v": "manager", "m": "manager", "t": "worker", "w": "worker"} {
		node := `{"ID":"` + id + `","Description":{"Hostname":"` + id + `"},"Spec":{"Role":"` + role + `"}}`
		d.Handle("GET /nodes/"+id, clitest.JSON(200, node))
		all = append(all, node)
	}
	d.Handle("GET /nodes", clitest.JSON(200, "["+strings.Join(all, ",")+"]"))
	return d
}

func TestNodeListShowsRoles(t *testing.T) {
	d := mixedNodes(t)

	var got []string
	for line := range strings.Lines(clitest.Run(t, d, "node", "ls").Out) {
		got = append(got, strings.Join(strings.Fields(line), " "))
	}
	if want := []string{
		"ID HOSTNAME STATUS AVAILABILITY ROLE ADDRESS VERSION MANAGER STATUS",
		"m m Ready learner Reachable", "t t Ready learner (trusted worker)", "v v Ready voter (leader) Leader", "w w Ready worker",
	}; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}

	for role, want := range map[string]string{"manager": "m\nv\n", "worker": "t\nw\n", "learner": "m\nt\n"} {
		if r := clitest.Run(t, d, "node", "ls", "-q", "--filter", "role="+role); r.Out != want {
			t.Errorf("role=%s: %+v", role, r)
		}
	}
}

func TestDemoteATrustedWorker(t *testing.T) {
	for _, args := range [][]string{{"node", "demote", "t"}, {"node", "update", "--role", "worker", "t"}} {
		d := mixedNodes(t)
		d.Handle("POST /nodes/t/update", clitest.Empty(200))
		d.Handle("POST /cluster/role", clitest.JSON(200, `{"NodeID":"t","NodeName":"t","Was":"trusted-worker"}`))

		r := clitest.Run(t, d, args...)
		if r.Code != 0 || !strings.Contains(r.Err, "t has not confirmed") || !strings.Contains(r.Err, "minictl cluster ca rotate") {
			t.Errorf("%v: %+v", args, r)
		}
		if b := d.Find(t, "POST", "/cluster/role").Body; b != `{"Node":"t","Role":"worker"}` {
			t.Errorf("%v: body %s", args, b)
		}
	}
}

func TestRemovalAdvisesOnlyForHostsWithKeys(t *testing.T) {
	d := mixedNodes(t)
	d.Handle("DELETE /nodes/{id}", clitest.Empty(200))

	for name, want := range map[string]bool{"m": true, "t": true, "w": false} {
		if r := clitest.Run(t, d, "node", "rm", "--force", name); r.Code != 0 || strings.Contains(r.Err, "ca rotate") != want {
			t.Errorf("%s: %+v", name, r)
		}
	}
}
