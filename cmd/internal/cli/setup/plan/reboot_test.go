package plan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestRebootRefusals(t *testing.T) {
	for want, change := range map[string]func(*upgradeCase, *Reboot){
		`^<nil>$`:                           func(c *upgradeCase, _ *Reboot) { c.down(3) },
		`the manager c is down`:             func(c *upgradeCase, _ *Reboot) { c.down(2) },
		`leads to another host`:             func(_ *upgradeCase, r *Reboot) { r.Host.Status.Self = "c" },
		`not started by systemd`:            func(_ *upgradeCase, r *Reboot) { r.Host.Active = false },
		`systemctl start minictl$`:          func(_ *upgradeCase, r *Reboot) { r.Host.Status, r.Node.Status = nil, "Down" },
		`systemctl enable minictl-witness$`: func(_ *upgradeCase, r *Reboot) { r.Host.Witness, r.Boot.Enabled = true, false },
	} {
		c := newUpgradeCase()
		r := Reboot{Member: c.members[1], Boot: Boot{Enabled: true}}
		change(c, &r)
		wantMatch(t, fmt.Sprint(r.Check(c.st)), want)
	}
}

func TestPeerRole(t *testing.T) {
	st := status("1.0.0", "a voter", "b voter", "c worker", "d worker")
	target := Reboot{Member: Member{Node: st.Nodes[0]}}
	target.PeerNodes = []string{"b", "c"}

	for id, want := range map[string]string{"a": "", "b": "manager", "c": "database host", "d": ""} {
		if got := PeerRole(Node(st, id), []Reboot{target}); got != want {
			t.Errorf("%s: got %q, want %q", id, got, want)
		}
	}
}

func TestOrderReboots(t *testing.T) {
	for own, want := range map[string]string{"": "wbca", "w": "bcaw"} {
		var all []Reboot
		for _, m := range newUpgradeCase().members {
			all = append(all, Reboot{Member: m, RunsClient: m.Node.Name == own})
		}
		OrderReboots(all, "a")
		wantMatch(t, all[0].Node.Name+all[1].Node.Name+all[2].Node.Name+all[3].Node.Name, want)
	}
}

func TestRebootWarnsOfQuorum(t *testing.T) {
	for nodes, want := range map[string]string{
		"a voter":                   `^$`,
		"a voter,b learner":         `no quorum while a is down`,
		"a learner,b voter":         `^$`,
		"a voter,b voter,c witness": `^$`,
		"a etcd client,b worker":    `no quorum`,
		"a worker,b voter":          `^$`,
	} {
		st := status("1.0.0", strings.Split(nodes, ",")...)
		wantMatch(t, strings.Join(Reboot{Member: Member{Node: st.Nodes[0]}}.Warnings(st), "\n"), want)
	}

	st := status("1.0.0", "a voter", "b voter", "c voter")
	st.Nodes[1].DialOut, st.Nodes[2].DialOut = true, true
	relay := Reboot{Member: Member{Node: st.Nodes[0]}, Boot: Boot{LockedDisk: "root"}}
	wantMatch(t, fmt.Sprint(relay.Warnings(st)), `only dial out.*encrypted disk root`)
}

func TestRebootWarnsThatAPauseEnds(t *testing.T) {
	st := status("1.0.0", "a voter")
	r := Reboot{Member: Member{Node: st.Nodes[0]}}
	r.Services = []api.HostedService{{Name: "db", Paused: true}, {Name: "once", Paused: true, NoRestart: true}, {Name: "web"}}
	wantMatch(t, strings.Join(r.Warnings(st), "\n"), `^db is paused on a, and will be running after the reboot$`)
}

func TestRebootEffects(t *testing.T) {
	var planned, now Reboot
	planned.Services = []api.HostedService{
		{Name: "db", Staying: 1, HasData: true}, {Name: "etcd", Staying: 1, Elsewhere: 2, HasData: true},
		{Name: "once", Staying: 1, NoRestart: true}, {Name: "web", Movable: 2},
	}
	planned.Containers = []Container{
		{Name: "db.1", IsReplica: true}, {Name: "box"}, {Name: "shell", AutoRemove: true},
		{Name: "vpn", Policy: container.RestartPolicy{Name: "unless-stopped"}},
	}
	_, effects := planned.Describe()
	wantMatch(t, strings.Join(effects, "\n"), `^pauses, because its data is there: db
pauses: container vpn
stops and stays stopped, for lack of a restart policy: once, container box
stops and is removed, because of --rm: container shell
goes on with its replicas on other hosts: etcd
moves away first, without its files outside named volumes: web$`)

	now.Services = planned.Services // nothing has moved
	wantMatch(t, fmt.Sprint(now.UnplannedOutages(planned)), `^\[web\]$`)
}

func TestCheckRecovered(t *testing.T) {
	healthy := func() Health {
		c := newUpgradeCase()
		db := api.Rollout{ReplicaCount: api.ReplicaCount{Wanted: 1, Running: 1}}
		db.Service.ID, db.Service.Spec.Name = "db", "db"
		running := swarm.TaskStatus{State: swarm.TaskStateRunning, ContainerStatus: &swarm.ContainerStatus{ContainerID: "1"}}
		return Health{
			Own: *c.members[1].Host.Status, Seen: c.st, Rollouts: []api.Rollout{db}, Tasks: []swarm.Task{{ServiceID: "db", Status: running}},
			Containers: []Container{
				{ID: "1", IsReplica: true, Ready: true},
				{ID: "2", Name: "vpn", Ready: true, Policy: container.RestartPolicy{Name: "always"}},
				{ID: "3", Name: "box", Ready: true},
			},
		}
	}

	for name, c := range map[string]struct {
		change func(r *Reboot, before, now *Health)
		want   string
	}{
		"another host":  {func(_ *Reboot, _, now *Health) { now.Own.Self = "c" }, `not the member`},
		"no leader":     {func(_ *Reboot, _, now *Health) { now.Seen.Leader = "" }, `no leader`},
		"starting":      {func(_ *Reboot, _, now *Health) { now.Rollouts[0].Running = 0 }, `db has 0 of 1`},
		"stale task":    {func(_ *Reboot, _, now *Health) { now.Containers = now.Containers[1:] }, `db has 0 of 1`},
		"unhealthy":     {func(_ *Reboot, _, now *Health) { now.Containers[1].Ready = false }, `container vpn`},
		"no policy":     {func(_ *Reboot, _, now *Health) { now.Containers = now.Containers[:2] }, `<nil>`},
		"broken before": {func(_ *Reboot, before, now *Health) { before.Rollouts[0].Running, now.Rollouts[0].Running = 0, 0 }, `<nil>`},
		"not restarted": {func(r *Reboot, _, now *Health) {
			r.Services = []api.HostedService{{Name: "db", Staying: 1, NoRestart: true}}
			now.Rollouts[0].Running = 0
		}, `<nil>`},
		"a job failed meanwhile": {func(_ *Reboot, _, now *Health) {
			now.Seen.Findings = []api.Finding{{Severity: api.SeverityError, Task: "t", Cause: "The job has failed."}}
		}, `<nil>`},
	} {
		t.Run(name, func(t *testing.T) {
			r, before, now := Reboot{Member: newUpgradeCase().members[1]}, healthy(), healthy()
			c.change(&r, &before, &now)
			wantMatch(t, fmt.Sprint(r.CheckRecovered(before, now)), c.want)
		})
	}
}

func FuzzParseBoot(f *testing.F) {
	f.Add("id=1\nkernel=6.1\nunit=enabled\n")
	f.Add("id=\n")
	f.Fuzz(func(t *testing.T, output string) {
		if boot, err := ParseBoot(output); err == nil && boot.ID == "" {
			t.Error("an empty ID would pass for a new boot")
		}
	})
}
