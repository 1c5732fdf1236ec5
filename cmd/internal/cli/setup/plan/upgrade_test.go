package plan

import (
	"fmt"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/setup/source"
)

type upgradeCase struct {
	st      api.ClusterStatus
	members []Member // a leads, b and c vote, and w is a worker
	src     *source.Source
}

func newUpgradeCase() *upgradeCase {
	c := &upgradeCase{st: status("1.0.0", "a voter", "b voter", "c voter", "w worker"), src: client("1.1.0")}
	for _, n := range c.st.Nodes {
		h, own := bare(), c.st
		own.Self = n.ID
		h.Hostname, h.Program, h.Version, h.Sum, h.Used, h.Status = n.Name, "/usr/local/bin/minictl", "1.0.0", "sum", true, &own
		h.HasUnit, h.Active = true, true
		c.members = append(c.members, Member{Node: n, Host: h})
	}
	return c
}

func (c *upgradeCase) packaged(format string) {
	c.members = c.members[:1]
	c.members[0].Host.Program, c.members[0].Host.Package = "/usr/bin/minictl", format
}

func (c *upgradeCase) down(i int) {
	c.st.Nodes[i].Status, c.members[i].Node.Status, c.members[i].Host.Status = "Down", "Down", nil
}

func TestUpgrade(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*upgradeCase)
		want   string
	}{
		"leader last": {func(*upgradeCase) {}, `^w unpack .*\nb unpack .*\nc unpack .*\na unpack back: install \S+ /usr/local/bin/minictl; [^\n]*\n$`},
		"up to date":  {func(c *upgradeCase) { c.src = client("1.0.0") }, `^$`},
		"other build, deb": {func(c *upgradeCase) {
			c.src, c.members[1].Host.Sum, c.members[1].Host.Package = client("1.0.0"), "other", "deb"
		}, `^b repack [^\n]*\n$`},
		"other build": {func(c *upgradeCase) { c.src, c.members[1].Host.Sum = client("1.0.0"), "other" }, `^b unpack [^\n]*\n$`},
		"downgrade":   {func(c *upgradeCase) { c.src = client("1.0.0-rc1") }, `^no: 4 things.*a: it has minictl 1.0.0, and this client has the older`},
		"witness":     {func(c *upgradeCase) { c.members[1].Host.Witness = true }, `\nb unpack [^\n]*restart minictl-witness\n`},

		"deb":             {func(c *upgradeCase) { c.packaged("deb"); c.src = release("1.1.0") }, `^a deb back: .*install \S+/minictl.deb`},
		"deb, no --from":  {func(c *upgradeCase) { c.packaged("deb") }, `^a repack back: .*install \S+/minictl.deb`},
		"rpm":             {func(c *upgradeCase) { c.packaged("rpm"); c.src = release("1.1.0") }, `^a rpm back: \n$`},
		"rpm, no --from":  {func(c *upgradeCase) { c.packaged("rpm") }, `^no: a: its minictl belongs to an rpm.*--from`},
		"no package now":  {func(c *upgradeCase) { c.src = release("1.1.0") }, `^w unpack`},
		"odd place":       {func(c *upgradeCase) { c.members[0].Host.Program = "/opt/minictl" }, `^no: a: .*by hand`},
		"started by hand": {func(c *upgradeCase) { c.members[3].Host.Active = false }, `^no: w: its daemon was not started by systemd`},
		"no systemd":      {func(c *upgradeCase) { c.members[3].Host.Systemd = false }, `^no: w: it has no systemd`},

		"interrupted": {func(c *upgradeCase) { c.members[3].Host.Version, c.members[3].Host.Kept = "1.1.0", true }, `^w restart back: install`},
		"after a failure, the way back is not overwritten": {
			func(c *upgradeCase) { c.down(2); c.members[2].Host.Version = "1.0.5" }, `^c unpack back: \nw `},
		"an upgraded host is still not well": {func(c *upgradeCase) {
			c.members[3].Host.Version, c.members[3].Node.Version, c.members[3].Node.Path = "1.1.0", "1.1.0", &api.Path{Down: true}
		}, `^no: w runs 1.1.0 and is not well: its containers`},
		"a voter is down and left out":  {func(c *upgradeCase) { c.down(2); c.members = c.members[:2] }, `^no: the manager c is down`},
		"a worker is down and left out": {func(c *upgradeCase) { c.down(3); c.members = c.members[:3] }, `^b `},
		"cut off":                       {func(c *upgradeCase) { c.members[1].Node.Status = "Down" }, `^no: b: its daemon runs, but`},
		"another member":                {func(c *upgradeCase) { c.members[1].Host = c.members[2].Host }, `^no: b: \S+ leads to another host.*--ssh b=`},
		"a stranger":                    {func(c *upgradeCase) { c.down(1); c.members[1].Host.Hostname = "nas" }, `^no: b: \S+ leads to another host`},
		"a clone":                       {func(c *upgradeCase) { c.members[1].Host.Status.Standing = "copy" }, `^no: b: \S+ leads to a copy`},
	} {
		t.Run(name, func(t *testing.T) {
			in := newUpgradeCase()
			c.change(in)

			steps, err := Upgrade(in.st, in.members, in.src)
			if err == nil {
				_, err = ChooseMode(in.st, steps, nil)
			}
			got := ""
			for _, s := range steps {
				how := "restart"
				if s.Install != nil {
					how = s.Install.Method
				}
				got += fmt.Sprintf("%s %s back: %s\n", s.Node.Name, how, s.WayBack())
			}
			if err != nil {
				got = "no: " + err.Error()
			}
			wantMatch(t, got, c.want)
		})
	}
}

func TestUpgradeBetweenCommitsOfOneRelease(t *testing.T) {
	for offered, wantUpgrade := range map[string]bool{
		"1.0.0+20270101120001.aaaaaaaaaaaa": true,
		"1.0.0+20270101120000.aaaaaaaaaaaa": true,
		"1.0.0+20270101115959.cccccccccccc": false,
	} {
		c := newUpgradeCase()
		c.members[0].Host.Version = "1.0.0+20270101120000.bbbbbbbbbbbb"

		steps, err := Upgrade(c.st, c.members[:1], release(offered))
		upgrades := err == nil && len(steps) == 1 && steps[0].Install != nil
		if upgrades != wantUpgrade {
			t.Errorf("to %s: got %d steps, %v", offered, len(steps), err)
		}
	}
}

func TestLogin(t *testing.T) {
	st := api.ClusterStatus{Self: "self"}
	for _, c := range []struct {
		n                    api.ClusterNodeStatus
		current, label, want string
	}{
		{api.ClusterNodeStatus{ID: "self"}, "ssh://me@alias/run/x.sock", "ssh://other@x", "ssh://me@alias"},
		{api.ClusterNodeStatus{DialOut: true}, "ssh://me@one", "ssh://admin@home", "ssh://admin@home"},
		{api.ClusterNodeStatus{Addr: "10.0.0.2:7946"}, "ssh://me@one:2222", "", "ssh://me@10.0.0.2:2222"},
		{api.ClusterNodeStatus{Addr: "[2001:db8::2]:7946"}, "ssh://me@one", "", "ssh://me@[2001:db8::2]"},
		{api.ClusterNodeStatus{ID: "self", Addr: "10.0.0.1:7946"}, "tcp://one:2376", "", "ssh://10.0.0.1"},
		{api.ClusterNodeStatus{Addr: "192.168.1.11:7946", DialOut: true}, "ssh://me@one", "", ""},
	} {
		if got, err := Login(st, c.n, c.current, c.label); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v from %s: got %q, %v", c.n, c.current, got, err)
		}
	}
}

func TestUnwell(t *testing.T) {
	failing := []api.Finding{{Severity: api.SeverityError, Hosts: []string{"b"}, Cause: "web fails on b."}}
	for want, change := range map[string]func(before, own, seen *api.ClusterStatus){
		"": func(before, _, seen *api.ClusterStatus) { before.Findings, seen.Findings = failing, failing },
		"db lacks a replica": func(before, _, seen *api.ClusterStatus) {
			before.Findings = failing
			seen.Findings = append(failing, api.Finding{Severity: api.SeverityError, Task: "t", Cause: "db lacks a replica.", Cure: "minictl service ps db"})
		},
		"web fails on b":          func(_, _, seen *api.ClusterStatus) { seen.Findings = failing },
		"its daemon runs 1.0.0":   func(_, own, _ *api.ClusterStatus) { own.Nodes[1].Version = "1.0.0" },
		"there is no leader":      func(_, own, _ *api.ClusterStatus) { own.Leader = "" },
		"a has not heard from it": func(_, _, seen *api.ClusterStatus) { seen.Nodes[1].Version = "1.0.0" },
		"c is down":               func(_, _, seen *api.ClusterStatus) { seen.Nodes[2].Status = "Down" },
		"it does not hear c":      func(_, own, _ *api.ClusterStatus) { own.Nodes[2].Status = "Down" },

		"its containers cannot be reached from a":              func(_, _, seen *api.ClusterStatus) { seen.Nodes[1].Path = &api.Path{Down: true} },
		"its copy of the cluster's state is 99 changes behind": func(_, _, seen *api.ClusterStatus) { seen.Nodes[1].Behind = new(uint64(99)) },
	} {
		nodes := []string{"a voter", "b voter", "c voter"}
		before, own, seen := status("1.0.0", nodes...), status("1.1.0", nodes...), status("1.1.0", nodes...)
		own.Self = "b"
		change(&before, &own, &seen)

		if got := Unwell("b", "1.1.0", before, own, seen); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
