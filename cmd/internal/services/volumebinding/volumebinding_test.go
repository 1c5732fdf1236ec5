package volumebinding

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// Placement over time is tested in package orchestrate. These are the texts that commands answer with.

func service(name string, replicas uint64, m mount.Mount, constraints ...string) *object.Service {
	s := &object.Service{ID: name}
	s.Spec.Name, s.Spec.Mode.Replicated = name, &swarm.ReplicatedService{Replicas: &replicas}
	s.Spec.TaskTemplate = swarm.TaskSpec{
		ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{m}}, Placement: &swarm.Placement{Constraints: constraints},
	}
	return s
}

func vol(name string) mount.Mount { return mount.Mount{Type: mount.TypeVolume, Source: name} }
func dir(path string) mount.Mount { return mount.Mount{Type: mount.TypeBind, Source: path} }

// beside returns a cluster with s, and with db on host a.
func beside(s *object.Service) *Table {
	nfs := volume.Instance{Name: "nfs", Portable: true}
	nodes := []object.Node{
		{Volumes: []volume.Instance{nfs, {Name: "data", ID: "1"}, {Name: "twice", ID: "2"}, {Name: "moved", ID: "3"}}},
		{Volumes: []volume.Instance{nfs, {Name: "twice", ID: "4"}, {Name: "moved", ID: "3", MovedTo: "a"}}},
	}
	for i, id := range []string{"a", "b"} {
		nodes[i].ID, nodes[i].Identifies, nodes[i].Status.State = id, true, swarm.NodeStateReady
	}
	return New(State{
		Services: []*object.Service{service("db", 1, vol("data")), s}, Nodes: nodes,
		Bindings: []*object.Binding{{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "data", Node: "a", ID: "1"}},
	})
}

func TestAdvice(t *testing.T) {
	for _, c := range []struct {
		s    *object.Service
		want string
	}{
		{service("free", 1, dir("/srv")), ""},
		{service("pinned", 1, dir("/srv"), "node.id==a"), ""},
		{service("reader", 1, mount.Mount{Type: mount.TypeBind, Source: "/srv", ReadOnly: true}), ""},
		{service("proxy", 1, dir("/var/run/docker.sock")), ""},
		{service("writer", 1, vol("nfs")), "waits for a host that stops answering"},
		{service("writers", 2, vol("nfs")), ""},
		{service("backup", 1, vol("data")), ""},
		{service("apart", 1, vol("data"), "node.id==b"), "does not share volume data with service db"},
		{service("asks", 1, vol("twice")), "waits: volume twice is on a and b"},
		{service("excluded", 1, vol("moved"), "node.id==b"), "constraints exclude that host"},
	} {
		if got := strings.Join(beside(c.s).Advice(c.s), "\n"); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: %q, want %q", c.s.ID, got, c.want)
		}
	}
}

func TestRebindRefuses(t *testing.T) {
	for want, s := range map[string]*object.Service{
		"has no local volume":         service("s", 1, vol("nfs")),
		"has several replicas":        service("s", 2, vol("twice")),
		"exclude b":                   service("s", 1, vol("twice"), "node.id==a"),
		"an old copy of the one on a": service("s", 1, vol("moved")),
		"b has no volume data":        service("s", 1, vol("data")),
	} {
		table := beside(s)
		if _, err := table.Rebind(s, 0, table.members["b"], false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestAnonymousAdvice(t *testing.T) {
	for _, c := range []struct{ source, target, want string }{
		{"data", "/d", "at /d/data,"}, {"data", "/d/data/", ""}, {"", "/d/data", "at /d/data,"},
	} {
		s := service("db", 1, mount.Mount{Type: mount.TypeVolume, Source: c.source, Target: c.target})
		if got := strings.Join(AnonymousAdvice(s, []string{"/d/data/"}), "\n"); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestMovedVolumes(t *testing.T) {
	at := func(m mount.Mount, target string) mount.Mount { m.Target = target; return m }
	named, none := at(vol("data"), "/pg/data"), mount.Mount{}
	for name, c := range map[string]struct {
		was, now      mount.Mount
		before, after string
		isMoved       bool
	}{
		"a named volume":      {named, named, "/pg/data/", "/pg", true},
		"a directory":         {at(dir("/srv/db"), "/pg/data"), at(dir("/srv/db"), "/pg/data"), "/pg/data", "/db", true},
		"an anonymous volume": {none, none, "/pg/data", "/pg", true},
		"the same path":       {named, named, "/pg/data", "/pg/data/", false},
		"one more":            {named, named, "/pg/data", "/pg/data /logs", false},
		"one fewer":           {named, named, "/pg/data /logs", "/logs", false},
		"the mount follows":   {named, at(vol("data"), "/pg"), "/pg/data", "/pg", false},
		"in memory":           {mount.Mount{Type: mount.TypeTmpfs, Target: "/pg/data"}, none, "/pg/data", "/pg", false},
	} {
		moves := MovedVolumes(service("db", 1, c.was), service("db", 1, c.now), strings.Fields(c.before), strings.Fields(c.after))
		if (len(moves) > 0) != c.isMoved {
			t.Errorf("%s: %v", name, moves)
		}
	}
}

// The target of a move has died just after its commit, and was removed. The source has taken the volume back.
func TestTwinIsNotTheData(t *testing.T) {
	host := func(id, data string) object.Node {
		n := object.Node{Volumes: []volume.Instance{{Name: "data", ID: data}}, Identifies: true}
		n.ID, n.Status.State = id, swarm.NodeStateReady
		return n
	}
	db, source, twin := service("db", 1, vol("data")), host("a", volume.NextGeneration("1")), host("b", "1")
	bindings := []*object.Binding{{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "data", Node: "a", Host: "a", ID: "1"}}

	var tb *Table
	for _, nodes := range [][]object.Node{{source}, {source, twin}, {twin}} {
		tb = New(State{Services: []*object.Service{db}, Nodes: nodes, Bindings: bindings})
		tb.Reconcile(nil)
		if bindings = tb.All(); bindings[0].Node != "a" || bindings[0].ID != source.Volumes[0].ID {
			t.Fatalf("with %d hosts: %+v", len(nodes), bindings[0])
		}
	}
	if wait := tb.Where(db, Example(db, 1), 0).Wait; !strings.Contains(wait, "node evacuate a") {
		t.Errorf("without the source: %q", wait)
	}

	// The store is from a backup, before a copy was restored on c. A worker could make that up.
	for worker, want := range map[bool]string{false: "c", true: "a"} {
		restored := host("c", volume.NextGeneration(source.Volumes[0].ID))
		restored.Worker = worker
		tb = New(State{Services: []*object.Service{db}, Nodes: []object.Node{source, restored}, Bindings: bindings})
		if tb.Reconcile(nil); tb.All()[0].Node != want {
			t.Errorf("worker %v: %+v", worker, tb.All()[0])
		}
	}
}

func TestSupersededVolumeIsNoCandidate(t *testing.T) {
	renamed := service("renamed", 1, vol("data"))
	state := beside(renamed).given
	restored := volume.NextGeneration("1")
	state.Services = []*object.Service{renamed}
	state.Nodes[1].Volumes = []volume.Instance{{Name: "data", ID: restored}}
	state.Bindings = []*object.Binding{{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "data", Node: "b", ID: restored}}

	v := New(state).Where(renamed, Example(renamed, 1), reportWait)
	if v.Wait != "" || v.Allow(state.Nodes[0]) || !v.Allow(state.Nodes[1]) {
		t.Errorf("want only the host with the restored volume: %+v", v)
	}
}

func TestMountsAreNotListedForEachBinding(t *testing.T) {
	const count = 200
	s := service("db", 1, dir("/srv"))
	var bindings []*object.Binding
	for i := range count {
		name := fmt.Sprint("data", i)
		s.Spec.TaskTemplate.ContainerSpec.Mounts = append(s.Spec.TaskTemplate.ContainerSpec.Mounts, vol(name))
		bindings = append(bindings, &object.Binding{Replica: object.Replica{Service: "db", Slot: 1}, Volume: name, Node: "a", ID: "1"})
	}
	table := New(State{Services: []*object.Service{s}, Nodes: []object.Node{{Node: swarm.Node{ID: "a"}}}, Bindings: bindings})

	allocations := testing.AllocsPerRun(1, func() {
		if ids, _ := table.Identities(s, Example(s, 1)); len(ids) != count {
			t.Errorf("%d of %d volumes are bound", len(ids), count)
		}
	})
	if allocations > 3*count {
		t.Errorf("%.0f allocations for %d volumes", allocations, count)
	}
}
