package projecthost

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

const gibibyte = 1 << 30

// world is three hosts of 8 GiB, and the services of a new project.
type world struct {
	nodes    []object.Node
	services []*object.Service
	tasks    []*object.Task
	bindings []*object.Binding
	starting map[string]string
	budgets  map[string]int64
	builder  string

	db, web *object.Service
}

func newWorld() *world {
	w := &world{starting: map[string]string{}, db: service("shop", "db"), web: service("shop", "web")}
	for _, name := range []string{"host1", "host2", "host3"} {
		n := object.Node{Identifies: true}
		n.ID, n.Description.Hostname = name, name
		n.Description.Resources.MemoryBytes = 8 * gibibyte
		n.MemoryInUse = gibibyte / 8
		n.Status.State = swarm.NodeStateReady
		w.nodes = append(w.nodes, n)
	}
	return w
}

func service(project, name string) *object.Service {
	s := &object.Service{ID: project + "_" + name}
	s.Spec.Name, s.Spec.Labels = s.ID, map[string]string{api.LabelStack: project}
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelOwnNames: "true"}}
	return s
}

func reserving(s *object.Service, bytes int64) *object.Service {
	s.Spec.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: bytes}}
	return s
}

func (w *world) run(s *object.Service, host string) {
	t := volumebinding.Example(s, 1)
	t.ID, t.Node, t.Desired = s.ID+".1", host, swarm.TaskStateRunning
	w.services, w.tasks = append(w.services, s), append(w.tasks, t)
}

func (w *world) cluster() Cluster {
	return Cluster{
		Nodes: w.nodes, Services: w.services, Tasks: slices.Values(w.tasks), Starting: w.starting,
		Stack: func(name string) api.Stack {
			return api.Stack{Policy: api.StackPolicy{Limits: api.StackLimits{Memory: w.budgets[name]}}}
		},
		Data: volumebinding.New(volumebinding.State{Services: w.services, Nodes: w.nodes, Bindings: w.bindings}),
	}
}

func (w *world) firstHost(project string, services ...*object.Service) string {
	host, _ := w.cluster().FirstHost(project, services, w.builder)
	return host.Name()
}

func TestFirstHost(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(w *world)
		want    string
	}{
		"all are alike":                    {func(*world) {}, "host1"},
		"the host that deploys wins a tie": {func(w *world) { w.builder = "host2" }, "host2"},
		"but no more": {func(w *world) {
			w.builder = "host1"
			w.run(service("blog", "web"), "host1")
		}, "host2"},
		"memory in use outweighs small projects": {func(w *world) {
			w.nodes[0].MemoryInUse, w.nodes[1].MemoryInUse = 3*gibibyte, 3*gibibyte
			w.run(service("blog", "web"), "host3")
			w.run(service("wiki", "web"), "host3")
		}, "host3"},
		"a host that has not reported its memory": {func(w *world) {
			w.nodes[0].MemoryInUse, w.nodes[1].MemoryInUse, w.nodes[2].MemoryInUse = 0, 6*gibibyte, 3*gibibyte
		}, "host3"},
		"reservations": {func(w *world) {
			w.run(reserving(service("blog", "web"), 3*gibibyte), "host1")
			w.run(service("wiki", "web"), "host2")
			w.run(reserving(service("mail", "web"), 3*gibibyte), "host3")
		}, "host2"},
		"a limit": {func(w *world) {
			w.budgets = map[string]int64{"blog": 3 * gibibyte, "mail": 3 * gibibyte}
			w.run(service("blog", "web"), "host1")
			w.run(service("wiki", "web"), "host2")
			w.run(service("mail", "web"), "host3")
		}, "host2"},
		"a larger host": {func(w *world) { w.nodes[2].Description.Resources.MemoryBytes *= 2 }, "host3"},
		"all services fit only on a fuller host": {func(w *world) {
			reserving(w.db, 3*gibibyte)
			reserving(w.web, 3*gibibyte)
			w.run(reserving(service("blog", "web"), 3*gibibyte), "host1")
			w.run(reserving(service("wiki", "web"), 3*gibibyte), "host2")
			w.nodes[2].MemoryInUse = 6 * gibibyte
		}, "host3"},
		"one service's constraints": {func(w *world) {
			w.web.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==host2"}}
		}, "host2"},
		"a volume that exists": {func(w *world) {
			w.db.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
			w.nodes[2].Volumes = []volume.Instance{{Name: "data", ID: "1"}}
		}, "host3"},
		"an image's volume from before": {func(w *world) {
			w.bindings = []*object.Binding{{Replica: object.Replica{Service: "shop_db", Slot: 1}, Volume: "anonymous", Node: "host2"}}
		}, "host2"},
		"another project's container": {func(w *world) {
			w.run(service("vpn", "tunnel"), "host3")
			w.web.Options.Joins = []object.Join{{Service: "vpn_tunnel", Namespace: true}}
		}, "host3"},
		"another platform, and a full disk": {func(w *world) {
			w.nodes[0].Description.Platform.Architecture = "aarch64"
			w.nodes[1].DiskFull = true
		}, "host3"},
		"drained and dead hosts": {func(w *world) {
			w.nodes[0].Spec.Availability = swarm.NodeAvailabilityDrain
			w.nodes[1].Status.State = swarm.NodeStateDown
		}, "host3"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld()
			c.prepare(w)
			if got := w.firstHost("shop", w.db, w.web); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestSmallProjectsAreSharedOutEvenly(t *testing.T) {
	w := newWorld()
	w.nodes[1].MemoryInUse, w.nodes[2].MemoryInUse = gibibyte/2, gibibyte/4

	counts := map[string]int{}
	for i := range 9 {
		project := fmt.Sprint("project", i)
		web := service(project, "web")
		host := w.firstHost(project, web)
		counts[host]++
		if i%2 == 0 {
			w.run(web, host)
		} else {
			w.starting[project] = host
		}
	}
	if want := map[string]int{"host1": 3, "host2": 3, "host3": 3}; !maps.Equal(counts, want) {
		t.Errorf("got %v", counts)
	}
}

func TestDataOutranksTheChosenHome(t *testing.T) {
	for name, c := range map[string]struct {
		dataHost    string
		constraints []string
		want        string
	}{
		"data at home":            {"host1", nil, "host1"},
		"data that has moved":     {"host2", nil, "host2"},
		"data under a constraint": {"host2", []string{"node.hostname==host2"}, "host1"},
	} {
		w := newWorld()
		w.db.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: c.constraints}
		w.db.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
		w.run(w.db, c.dataHost)
		w.run(w.web, "host1")
		w.bindings = []*object.Binding{{Replica: object.Replica{Service: "shop_db", Slot: 1}, Volume: "data", Node: c.dataHost, ID: "id"}}

		cluster := w.cluster()
		cluster.Stack = func(string) api.Stack { return api.Stack{StackSite: api.StackSite{Home: "host1", HomeIsChosen: true}} }
		if got, _ := cluster.HostOf("shop"); got.Name() != c.want {
			t.Errorf("%s: got %s, want %s", name, got.Name(), c.want)
		}
	}
}

func TestLimitIncludesUseAndReservations(t *testing.T) {
	w := newWorld()
	w.budgets = map[string]int64{"blog": 3 * gibibyte}
	w.run(reserving(service("blog", "db"), gibibyte), "host1")
	w.run(service("blog", "cache"), "host1")
	w.run(reserving(service("blog", "web"), gibibyte), "host2")
	w.nodes[0].MemoryInUse, w.nodes[0].StackMemory = 3*gibibyte, map[string]int64{"blog": 2 * gibibyte}
	w.nodes[1].MemoryInUse = gibibyte

	loads := w.cluster().Loads()
	if got := loads["host1"].Room; got != 4*gibibyte {
		t.Errorf("the main host has %d bytes of room, want all but the limit and the other programs' 1 GiB", got)
	}
	if got := loads["host2"].Room; got != 6*gibibyte {
		t.Errorf("the other host has %d bytes of room, want all but its use and the reservation", got)
	}
}
