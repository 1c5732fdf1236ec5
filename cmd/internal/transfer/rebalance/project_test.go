package rebalance

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// fixture is a cluster of three hosts. The first is full, so whatever may leave it does.
type fixture struct {
	view     *object.View
	nodes    []object.Node
	memory   map[string]Memory
	volumes  []volumeGroup
	stack    api.Stack // shop
	release  object.Release
	user     api.Requester
	noVolume bool
}

// newFixture has the project shop on host1, with a web server and a database.
func newFixture() *fixture {
	f := &fixture{view: object.NewView(), memory: map[string]Memory{}}
	f.stack = api.Stack{Name: "shop", Releases: []api.Release{{Number: 1, State: api.ReleaseDeployed}}}
	for i, inUse := range []int64{6 * gib, gib, 2 * gib} {
		name := fmt.Sprint("host", i+1)
		n := object.Node{Node: swarm.Node{ID: "id-" + name}}
		n.Description.Hostname, n.Description.Resources.MemoryBytes = name, 8*gib
		n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
		f.nodes = append(f.nodes, n)
		f.memory[n.ID] = Memory{InUse: inUse, ByTask: map[string]int64{}}
	}
	f.run("shop_web", "host1")
	f.run("shop_db", "host1")
	f.bind("shop_db", "shop_data", "host1")
	return f
}

// run gives a service one replica on each of some hosts, in place of those that it had. Its name begins with its stack's.
func (f *fixture) run(name string, hosts ...string) {
	stack, _, _ := strings.Cut(name, "_")
	s := f.view.Services[name]
	if s == nil {
		s = &object.Service{ID: name}
		s.Spec.Name, s.Spec.Labels = name, map[string]string{api.LabelStack: stack}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: name, Labels: map[string]string{api.LabelOwnNames: "true"}}
		f.view.Services[name] = s
	}
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(len(hosts)))}

	delete(f.view.Tasks, name+".1")
	for i, host := range hosts {
		t := volumebinding.Example(s, i+1)
		t.ID, t.Node, t.Desired = fmt.Sprint(name, ".", i+1), "id-"+host, swarm.TaskStateRunning
		t.Status = object.Status{State: swarm.TaskStateRunning, Container: t.ID}
		f.view.Tasks[t.ID] = t
		f.memory[t.Node].ByTask[t.ID] = 100 * mib
	}
}

// change edits a service and its first task.
func (f *fixture) change(name string, edit func(*swarm.TaskSpec)) {
	s := f.view.Services[name]
	edit(&s.Spec.TaskTemplate)
	s.SetSpec(s.Spec)
	if t := f.view.Tasks[name+".1"]; t != nil {
		t.Spec, t.Options = s.Spec.TaskTemplate, s.Options
	}
}

func (f *fixture) mount(name string, m mount.Mount) {
	f.change(name, func(spec *swarm.TaskSpec) { spec.ContainerSpec.Mounts = append(spec.ContainerSpec.Mounts, m) })
}

func (f *fixture) constrain(name, constraint string) {
	f.change(name, func(spec *swarm.TaskSpec) { spec.Placement = &swarm.Placement{Constraints: []string{constraint}} })
}

func (f *fixture) options(name, label string) {
	f.change(name, func(spec *swarm.TaskSpec) { spec.ContainerSpec.Labels[api.LabelRunOptions] = label })
}

// pin keeps a service on host1 as a deploy does.
func (f *fixture) pin(name string, followsData bool) {
	f.constrain(name, "node.hostname==host1")
	f.release.Services = append(f.release.Services, api.ReleaseService{Spec: f.view.Services[name].Spec, PinFollowsData: followsData})
}

func (f *fixture) bind(name, volume, host string) {
	f.mount(name, mount.Mount{Type: mount.TypeVolume, Source: volume, Target: "/data"})
	b := &object.Binding{Replica: object.Replica{Service: name, Slot: 1}, Volume: volume, Node: "id-" + host, Host: host}
	f.view.Bindings[b.Key()] = b

	if group := xslices.Find(f.volumes, func(group *volumeGroup) bool { return group.Volumes[0] == volume }); group != nil {
		group.Replicas = append(group.Replicas, b.String())
		return
	}
	targets := xslices.Filter([]string{"host1", "host2", "host3"}, func(other string) bool { return other != host })
	f.volumes = append(f.volumes, volumeGroup{
		BoundVolumes: api.BoundVolumes{Host: host, Volumes: []string{volume}, Replicas: []string{b.String()}, Targets: targets}, size: gib,
	})
}

// shop says what the plan does with that project.
func (f *fixture) shop() string {
	s := newState(f.view, f.nodes, f.memory)
	s.volumes, s.leavesVolumes = f.volumes, f.noVolume
	s.Stack = func(name string) api.Stack { return map[string]api.Stack{"shop": f.stack}[name] }
	for _, name := range s.projectNames() {
		s.releases[name] = &f.release
		s.frozen[name] = "not the subject"
	}
	s.frozen["shop"] = whyFrozen(f.stack, f.user)

	plan := s.plan()
	for _, p := range plan.Staying {
		if p.Project == "shop" {
			return "stays on " + p.Host + ": " + p.Why
		}
	}
	var moving []string
	for _, part := range plan.Moves[0].Parts {
		moving = append(append(moving, part.Services...), part.Volumes...)
	}
	return "to " + plan.Moves[0].To + ": " + strings.Join(moving, " ")
}

func TestRules(t *testing.T) {
	const whole = "shop_db shop_web shop_data"
	hostPath := mount.Mount{Type: mount.TypeBind, Source: "/srv/media", Target: "/media", ReadOnly: true}
	for name, c := range map[string]struct {
		change func(*fixture)
		want   string // the beginning
	}{
		"the emptiest host": {func(*fixture) {}, "to host2: " + whole},

		"a drained host":                             {func(f *fixture) { f.nodes[1].Spec.Availability = swarm.NodeAvailabilityDrain }, "to host3"},
		"a host that is down":                        {func(f *fixture) { f.nodes[1].Status.State = swarm.NodeStateDown }, "to host3"},
		"a witness, or a host that has not answered": {func(f *fixture) { delete(f.memory, "id-host2") }, "to host3"},
		"a full disk":                                {func(f *fixture) { f.view.Storages["id-host2"] = &object.Storage{DiskFull: true} }, "to host3"},
		"a small disk":                               {func(f *fixture) { f.view.Storages["id-host2"] = &object.Storage{Room: new(int64(mib))} }, "to host3"},
		"a constraint":                               {func(f *fixture) { f.constrain("shop_web", "node.hostname!=host2") }, "to host3"},
		"a volume of the same name":                  {func(f *fixture) { f.volumes[0].Targets = []string{"host3"} }, "to host3"},
		"reservations that fit only one by one": {func(f *fixture) {
			f.nodes[1].Description.Resources.NanoCPUs, f.nodes[2].Description.Resources.NanoCPUs = 3, 4
			for _, name := range []string{"shop_web", "shop_db"} {
				f.change(name, func(spec *swarm.TaskSpec) {
					spec.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 2}}
				})
			}
		}, "to host3"},

		"a limit that fits nowhere else": {func(f *fixture) { f.stack.Policy.Limits.Memory = 8 * gib }, "stays on host1"},

		"a path": {func(f *fixture) { f.mount("shop_web", hostPath) }, "stays on host1: shop_web mounts /srv/media"},
		"the time zone": {func(f *fixture) {
			f.mount("shop_web", mount.Mount{Type: mount.TypeBind, Source: "/etc/localtime", Target: "/etc/localtime", ReadOnly: true})
		}, "to host2"},
		"a device": {func(f *fixture) {
			f.options("shop_web", `{"HostConfig": {"Devices": [{"PathOnHost": "/dev/ttyUSB0"}]}}`)
		}, "stays on host1: shop_web needs a device"},
		"a port on loopback": {func(f *fixture) {
			f.options("shop_db", `{"HostConfig": {"PortBindings": {"5432/tcp": [{"HostIp": "127.0.0.1", "HostPort": "5432"}]}}}`)
		}, "stays on host1: shop_db has a port"},
		"a volume that is a disk":     {func(f *fixture) { f.volumes[0].Device = "/dev/sdb" }, "stays on host1: shop_db has its data in /dev/sdb"},
		"a pin for the host's sake":   {func(f *fixture) { f.pin("shop_db", false) }, "stays on host1: its deploy keeps shop_db on host1"},
		"a pin that follows the data": {func(f *fixture) { f.pin("shop_db", true) }, "to host2: " + whole},
		"the pin of a service that does not run": {func(f *fixture) {
			f.run("shop_dump")
			f.pin("shop_dump", false)
		}, "stays on host1: its deploy keeps shop_dump"},
		"the user's pin":                {func(f *fixture) { f.constrain("shop_db", "node.hostname==host1") }, "stays on host1: shop_db has a constraint"},
		"--home":                        {func(f *fixture) { f.stack.Home, f.stack.HomeIsChosen = "host1", true }, "stays on host1: it was deployed with --home host1"},
		"the deploying host is no rule": {func(f *fixture) { f.stack.Home = "host1" }, "to host2"},
		"protected":                     {func(f *fixture) { f.stack.Policy.Protected = true }, "stays on host1: it is protected. To let it move, add --confirm shop"},
		"confirmed":                     {func(f *fixture) { f.stack.Policy.Protected, f.user.Confirmed = true, []string{"shop"} }, "to host2"},
		"no consent":                    {func(f *fixture) { f.noVolume = true }, "stays on host1: shop_db has a volume"},
		"an unknown size":               {func(f *fixture) { f.volumes[0].size = api.UnknownSize }, "stays on host1: host1 has not said how large"},
		"a deploy": {func(f *fixture) {
			f.stack.Rollout = &api.StackRollout{State: api.ReleaseDeploying}
		}, "stays on host1: the deploy of shop is under way"},
		"a failing service": {func(f *fixture) {
			f.view.Tasks["shop_web.1"].Status.Down = api.TaskFailsHealthCheck
		}, "stays on host1: shop_web does not serve"},
		"stopped": {func(f *fixture) { clear(f.view.Tasks) }, "stays on host1: nothing of it runs"},
		"a stopped service": {func(f *fixture) {
			f.view.Services["shop_web"].Stopped = true
			delete(f.view.Tasks, "shop_web.1")
		}, "stays on host1: shop_web is stopped"},
		"a volume shared with another project": {func(f *fixture) {
			f.run("backup_dump", "host1")
			f.bind("backup_dump", "shop_data", "host1")
		}, "stays on host1: shop_db shares a volume with backup_dump"},
		"a container that another project joins": {func(f *fixture) {
			f.run("films_client", "host1")
			f.options("films_client", `{"HostConfig": {"NetworkMode": "service:shop_web"}}`)
		}, "stays on host1: films_client joins the container of shop_web"},
		"a container that its own project joins": {func(f *fixture) {
			f.options("shop_web", `{"HostConfig": {"NetworkMode": "service:shop_db"}}`)
		}, "to host2: " + whole},
		"the members of a database": {func(f *fixture) {
			f.run("shop_db2", "host2")
			f.bind("shop_db2", "shop_data2", "host2")
			for _, name := range []string{"shop_db", "shop_db2"} {
				f.view.Services[name].Spec.Labels[volumebinding.LabelGroup] = "pg"
			}
		}, "stays on host1: shop_db is a member of a replicated database"},
		"a service that the file places elsewhere": {func(f *fixture) {
			f.run("shop_render", "host3")
			f.constrain("shop_render", "node.id==id-host3")
		}, "to host2: " + whole},

		"a free service rejoins without consent": {func(f *fixture) {
			f.noVolume = true
			f.run("shop_web", "host3")
		}, "to host1: shop_web"},
		"further replicas stay apart": {func(f *fixture) {
			f.noVolume = true
			f.run("shop_web", "host2", "host1")
		}, "stays on host1: shop_db has a volume"},
		"the services wait for their data's host": {func(f *fixture) {
			f.nodes[0].Status.State = swarm.NodeStateDown
			f.run("shop_web", "host3")
		}, "stays on host3: it needs host1, which is down"},
		"a database joins the service that needs its host": {func(f *fixture) {
			f.run("shop_web", "host3")
			f.mount("shop_web", hostPath)
		}, "to host3: shop_db shop_data"},
		"but not without consent": {func(f *fixture) {
			f.noVolume = true
			f.run("shop_web", "host3")
			f.mount("shop_web", hostPath)
		}, "stays on host1"},
		"an interrupted move is finished": {func(f *fixture) {
			f.volumes = nil
			clear(f.view.Bindings)
			f.run("shop_db", "host2")
			f.bind("shop_db", "shop_data", "host2")
			f.view.Tasks["shop_db.1"].Status.State = swarm.TaskStateStarting
		}, "to host2: shop_web"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture()
			c.change(f)
			if got := f.shop(); !strings.HasPrefix(got, c.want) {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestPlanWaitsForMovesThatCanEnd(t *testing.T) {
	f := newFixture()
	move := &object.Stack{Stack: api.Stack{Name: "shop", Rollout: &api.StackRollout{Verb: api.VerbMove}}}
	if got := moveUnderWay(f.view, f.nodes, []*object.Stack{move}); got != "the move of shop" {
		t.Errorf("during an operation: %q", got)
	}

	f.view.Holds["shop_data"] = &object.Hold{Volume: "shop_data", Node: "id-host1"}
	if got := moveUnderWay(f.view, f.nodes, nil); got != "the transfer of volume shop_data" {
		t.Errorf("during a transfer: %q", got)
	}
	f.nodes[0].Status.State = swarm.NodeStateDown
	if got := moveUnderWay(f.view, f.nodes, nil); got != "" {
		t.Errorf("with its host down: %q", got)
	}
}
