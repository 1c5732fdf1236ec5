package cli_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// mixedNodes serves a voter, a manager without a vote, and a worker.
func mixedNodes(t *testing.T) *clitest.Daemon {
	d := clitest.Start(t)
	d.Handle("GET /cluster/status", clitest.JSON(200, `{"Nodes":[
		{"ID":"v","Name":"v","Status":"Ready","Role":"voter","NodeRole":"manager","Leader":true},
		{"ID":"m","Name":"m","Status":"Ready","Role":"learner","NodeRole":"manager"},
		{"ID":"w","Name":"w","Status":"Ready","Role":"worker","NodeRole":"worker"}]}`))

	var all []string
	for id, role := range map[string]string{"v": "manager", "m": "manager", "w": "worker"} {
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
		"m m Ready learner Reachable", "v v Ready voter (leader) Leader", "w w Ready worker",
	}; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}

	for role, want := range map[string]string{"manager": "m\nv\n", "worker": "w\n", "learner": "m\n"} {
		if r := clitest.Run(t, d, "node", "ls", "-q", "--filter", "role="+role); r.Out != want {
			t.Errorf("role=%s: %+v", role, r)
		}
	}
}

func TestDemotionSaysWhatIsLeftToDo(t *testing.T) {
	d := mixedNodes(t)
	d.Handle("POST /nodes/{id}/update", clitest.Empty(200))
	d.Handle("POST /cluster/role", clitest.JSON(200, `{"NodeID":"m","NodeName":"m","Was":"manager"}`))

	for args, want := range map[string]bool{"node demote m": true, "node update --role worker m": true, "node update --role worker w": false} {
		r := clitest.Run(t, d, strings.Fields(args)...)
		if r.Code != 0 || strings.Contains(r.Err, "has not confirmed") != want || strings.Contains(r.Err, "minictl cluster ca rotate") != want {
			t.Errorf("%s: %+v", args, r)
		}
	}
	if b := d.Find(t, "POST", "/cluster/role").Body; b != `{"Node":"m","Role":"worker"}` {
		t.Errorf("body %s", b)
	}
}

func TestRemovalAdvisesOnlyForHostsWithKeys(t *testing.T) {
	d := mixedNodes(t)
	d.Handle("DELETE /nodes/{id}", clitest.Empty(200))

	for name, want := range map[string]bool{"m": true, "w": false} {
		if r := clitest.Run(t, d, "node", "rm", "--force", name); r.Code != 0 || strings.Contains(r.Err, "ca rotate") != want {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestDemoteThisHostLast(t *testing.T) {
	for _, self := range []string{"m1", "self", "id1", "id"} {
		d := clitest.Start(t)
		d.Handle("GET /cluster/status", clitest.JSON(200, `{"Self":"id1","Nodes":[{"ID":"id1","Name":"m1"},{"ID":"x2","Name":"i"}]}`))
		d.Handle("POST /cluster/role", clitest.JSON(200, `{"Was":"manager","Confirmed":true}`))

		want := "Manager i demoted in the swarm.\nManager " + self + " demoted in the swarm.\n"
		if r := clitest.Run(t, d, "node", "demote", self, "i"); r.Code != 0 || r.Out != want {
			t.Errorf("%s: %+v", self, r)
		}
	}
}

func TestDemoteWarnsOfClosedNetworks(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("POST /cluster/role", clitest.JSON(200, `{"NodeName":"m","Was":"manager","Confirmed":true}`))
	d.Handle("GET /networks", clitest.JSON(200, `[{"Name":"open","Driver":"overlay"},
		{"Name":"ov","Driver":"overlay","Labels":{"io.minictl.workers":"false"}}]`))
	d.Handle("GET /tasks", clitest.JSON(200, `[{"ID":"t1"}]`))
	d.Handle("GET /cluster/containers", clitest.JSON(200, `[
		{"Host":"m","Name":"own","State":"running","Networks":["open","ov"]},
		{"Host":"m","Name":"web.1.t1","State":"running","Networks":["ov"]},
		{"Host":"m","Name":"ended","State":"exited","Networks":["ov"]},
		{"Host":"v","Name":"other","State":"running","Networks":["ov"]}]`))

	r := clitest.Run(t, d, "node", "demote", "m")
	if r.Code != 0 || strings.Count(r.Err, "Warning") != 1 || !strings.Contains(r.Err, "own on m keeps running, but is cut off from the other hosts on ov") {
		t.Errorf("got %+v", r)
	}
}

func TestLeaveWarnsOfAbsentWorkers(t *testing.T) {
	for self, want := range map[string]bool{"m": true, "w1": false} {
		d := clitest.Start(t)
		d.Handle("POST /cluster/leave", clitest.Empty(200))
		d.Handle("GET /cluster/status", clitest.JSON(200, `{"Self":"`+self+`","Nodes":[
			{"ID":"m","Name":"m","Status":"Ready","NodeRole":"manager"},{"ID":"n","Name":"n","Status":"Down","NodeRole":"manager"},
			{"ID":"w2","Name":"w2","Status":"Down","NodeRole":"worker"},{"ID":"w1","Name":"w1","Status":"Ready","NodeRole":"worker"}]}`))

		if r := clitest.Run(t, d, "cluster", "leave"); r.Code != 0 || strings.Contains(r.Err, "these workers are down: w2. ") != want {
			t.Errorf("on %s: %+v", self, r)
		}
	}
}

func TestAcceptNamesTheRole(t *testing.T) {
	d := mixedNodes(t)
	d.Handle("POST /cluster/accept", clitest.Empty(200))

	for node, want := range map[string]string{"m": "as a manager", "w": "as a worker."} {
		r := clitest.Run(t, d, "cluster", "accept", node)
		if r.Out != node+" may come back: run minictl cluster rejoin on it\n" || !strings.Contains(r.Err, want) {
			t.Errorf("%s: %+v", node, r)
		}
	}
}

func TestStatusDoesNotPrescribeItself(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("GET /cluster/status", clitest.JSON(200,
		`{"Verdict":"No leader","Findings":[{"Severity":"error","Cause":"No leader.","Cure":"minictl cluster status"}]}`))

	if r := clitest.Run(t, d, "cluster", "status"); strings.Contains(r.Out, "minictl cluster status") || !strings.Contains(r.Out, "below the table") {
		t.Errorf("got %+v", r)
	}
}
