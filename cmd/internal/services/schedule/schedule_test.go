package schedule

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func node(id string, changes ...func(*object.Node)) object.Node {
	n := object.Node{}
	n.ID, n.Description.Hostname = id, "host-"+id
	n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
	n.Description.Platform = swarm.Platform{Architecture: "x86_64", OS: "linux"}
	n.Description.Resources = swarm.Resources{NanoCPUs: 2e9, MemoryBytes: 1 << 30}
	for _, change := range changes {
		change(&n)
	}
	return n
}

// on makes a task of the service, which runs on the node; "": it has none yet.
func on(id, service, node string, changes ...func(*object.Task)) *object.Task {
	t := &object.Task{ID: id, Service: service, Node: node, Desired: swarm.TaskStateRunning, Version: 1, Created: noon}
	t.Spec.ContainerSpec = &swarm.ContainerSpec{}
	if node != "" {
		t.Status.State = swarm.TaskStateRunning
	}
	for _, change := range changes {
		change(t)
	}
	return t
}

func reserve(cpus, memory int64, generic ...swarm.GenericResource) func(*object.Task) {
	return func(t *object.Task) {
		t.Spec.Resources = &swarm.ResourceRequirements{
			Reservations: &swarm.Resources{NanoCPUs: cpus, MemoryBytes: memory, GenericResources: generic},
		}
	}
}

func gpus(n int64) swarm.GenericResource {
	return swarm.GenericResource{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: "gpu", Value: n}}
}

func gpu(name string) swarm.GenericResource {
	return swarm.GenericResource{NamedResourceSpec: &swarm.NamedGenericResource{Kind: "gpu", Value: name}}
}

func placed(p swarm.Placement) func(*object.Task) {
	return func(t *object.Task) { t.Spec.Placement = &p }
}

func onPort(n uint32) func(*object.Task) {
	return func(t *object.Task) {
		t.Endpoint.Ports = []api.ServicePort{{PortConfig: swarm.PortConfig{PublishedPort: n, PublishMode: swarm.PortConfigPublishModeHost}}}
	}
}

func state(s swarm.TaskState) func(*object.Task) {
	return func(t *object.Task) { t.Status.State, t.Status.Time = s, noon.Add(-time.Minute) }
}

func desired(s swarm.TaskState) func(*object.Task) { return func(t *object.Task) { t.Desired = s } }

func available(a swarm.NodeAvailability) func(*object.Node) {
	return func(n *object.Node) { n.Spec.Availability = a }
}

func down(n *object.Node) { n.Status.State = swarm.NodeStateDown }

func label(key, value string) func(*object.Node) {
	return func(n *object.Node) {
		n.Spec.Labels = maps.Clone(n.Spec.Labels)
		if n.Spec.Labels == nil {
			n.Spec.Labels = map[string]string{}
		}
		n.Spec.Labels[key] = value
	}
}

func TestWaiting(t *testing.T) {
	driver := func(name string) func(*object.Task) {
		return func(t *object.Task) {
			t.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "v",
				VolumeOptions: &mount.VolumeOptions{DriverConfig: &mount.Driver{Name: name}}}}
		}
	}
	logs := func(name string) func(*object.Task) {
		return func(t *object.Task) { t.Spec.LogDriver = &swarm.Driver{Name: name} }
	}
	plugins := func(n *object.Node) {
		n.Description.Engine.Plugins = []swarm.PluginDescription{{Type: "Log", Name: "journald"}, {Type: "Volume", Name: "rclone:latest"}}
	}

	for _, c := range []struct {
		name  string
		nodes []object.Node
		tasks []*object.Task
		task  *object.Task
		want  string
	}{
		{"no nodes", nil, nil, on("t", "web", ""), "no suitable node"},
		{"down", []object.Node{node("a", down)}, nil, on("t", "web", ""), "no suitable node (1 node not available for new tasks)"},
		{"paused and drained", []object.Node{node("a", available("pause")), node("b", available("drain"))}, nil, on("t", "web", ""),
			"no suitable node (2 nodes not available for new tasks)"},
		{"processors", []object.Node{node("a")}, nil, on("t", "web", "", reserve(3e9, 0)),
			"no suitable node (insufficient resources on 1 node)"},
		{"memory in use", []object.Node{node("a"), node("b")},
			[]*object.Task{on("1", "db", "a", reserve(0, 1<<29+1)), on("2", "db", "b", reserve(0, 1<<29+1))},
			on("t", "web", "", reserve(0, 1<<29)), "no suitable node (insufficient resources on 2 nodes)"},
		{"memory of a task that is stopping", []object.Node{node("a")},
			[]*object.Task{on("1", "db", "a", reserve(0, 1<<30), desired("shutdown"))},
			on("t", "web", "", reserve(0, 1)), "no suitable node (insufficient resources on 1 node)"},
		{"memory of a task that has ended", []object.Node{node("a")},
			[]*object.Task{on("1", "db", "a", reserve(0, 1<<30), state("shutdown"))}, on("t", "web", "", reserve(0, 1)), ""},
		{"no such resource", []object.Node{node("a")}, nil, on("t", "web", "", reserve(0, 0, gpus(1))),
			"no suitable node (insufficient resources on 1 node)"},
		{"a named resource", []object.Node{node("a", func(n *object.Node) {
			n.Description.Resources.GenericResources = []swarm.GenericResource{gpu("one"), gpu("two")}
		})}, []*object.Task{on("1", "ai", "a", reserve(0, 0, gpus(1)))}, on("t", "ai", "", reserve(0, 0, gpus(1))), ""},
		{"named resources in use", []object.Node{node("a", func(n *object.Node) {
			n.Description.Resources.GenericResources = []swarm.GenericResource{gpu("one"), gpu("two")}
		})}, []*object.Task{on("1", "ai", "a", reserve(0, 0, gpus(1)))}, on("t", "ai", "", reserve(0, 0, gpus(2))),
			"no suitable node (insufficient resources on 1 node)"},
		{"volume driver", []object.Node{node("a", plugins)}, nil, on("t", "web", "", driver("flocker")),
			"no suitable node (missing plugin on 1 node)"},
		{"volume driver there", []object.Node{node("a", plugins)}, nil, on("t", "web", "", driver("rclone")), ""},
		{"log driver", []object.Node{node("a", plugins)}, nil, on("t", "web", "", logs("splunk")),
			"no suitable node (missing plugin on 1 node)"},
		{"no logs", []object.Node{node("a", plugins)}, nil, on("t", "web", "", logs("none")), ""},
		{"constraints", []object.Node{node("a"), node("b")}, nil,
			on("t", "web", "", placed(swarm.Placement{Constraints: []string{"node.labels.disk==ssd"}})),
			"no suitable node (scheduling constraints not satisfied on 2 nodes)"},
		{"platform", []object.Node{node("a")}, nil,
			on("t", "web", "", placed(swarm.Placement{Platforms: []swarm.Platform{{Architecture: "arm64", OS: "linux"}}})),
			"no suitable node (unsupported platform on 1 node)"},
		{"platform by another name", []object.Node{node("a")}, nil,
			on("t", "web", "", placed(swarm.Placement{Platforms: []swarm.Platform{{Architecture: "arm64"}, {Architecture: "amd64", OS: "linux"}}})), ""},
		{"host port", []object.Node{node("a")}, []*object.Task{on("1", "db", "a", onPort(80))}, on("t", "web", "", onPort(80)),
			"no suitable node (host-mode port already in use on 1 node)"},
		{"another host port", []object.Node{node("a")}, []*object.Task{on("1", "db", "a", onPort(80))}, on("t", "web", "", onPort(81)), ""},
		{"replicas a node", []object.Node{node("a")}, []*object.Task{on("1", "web", "a")}, on("t", "web", "", placed(swarm.Placement{MaxReplicas: 1})),
			"no suitable node (max replicas per node limit exceed)"},
		{"the most frequent first, and each node once",
			[]object.Node{node("a", down), node("b"), node("c"), node("d", available("pause")), node("e", available("drain"))},
			[]*object.Task{on("1", "db", "b", onPort(80))},
			on("t", "web", "", onPort(80), reserve(0, 1<<31)),
			"no suitable node (3 nodes not available for new tasks; insufficient resources on 2 nodes)"},
		{"a less frequent filter that comes earlier", []object.Node{node("a", down), node("b"), node("c")}, nil,
			on("t", "web", "", reserve(0, 1<<31)),
			"no suitable node (insufficient resources on 2 nodes; 1 node not available for new tasks)"},
	} {
		got, waiting := New(c.nodes, c.tasks).Place(c.task, Limits{})
		if waiting != c.want || (got == "") != (c.want != "") {
			t.Errorf("%s: node %q, waiting %q, want %q", c.name, got, waiting, c.want)
		}
	}
}

func TestFits(t *testing.T) {
	s := New([]object.Node{node("a"), node("b", down)}, []*object.Task{on("1", "db", "a", onPort(80), reserve(2e9, 0))})
	for _, c := range []struct {
		task       *object.Task
		node, want string
	}{
		{on("t", "web", ""), "a", ""},
		{on("t", "web", "", onPort(80)), "a", "host-mode port already in use on 1 node"},
		{on("1", "db", "a", onPort(80), reserve(2e9, 0)), "a", ""}, // what it has itself is no hindrance
		{on("t", "web", ""), "b", "1 node not available for new tasks"},
		{on("t", "web", ""), "c", "1 node not available for new tasks"},
	} {
		if got := s.Fits(c.task, c.node); got != c.want {
			t.Errorf("%s on %s: %q, want %q", c.task.ID, c.node, got, c.want)
		}
	}
}

func TestConstraints(t *testing.T) {
	n := node("a1", label("disk", "SSD"), func(n *object.Node) {
		n.Status.Addr = "192.168.66.11"
		n.Spec.Role = swarm.NodeRoleManager
		n.Description.Engine.Labels = map[string]string{"rack": "7"}
	})

	for expr, want := range map[string]bool{
		"node.id==a1": true, "node.id == A1": true, "node.id!=a1": false, "node.id==a": false,
		"node.hostname==host-a1": true, "node.hostname!=host-b": true,
		"node.ip==192.168.66.11": true, "node.ip!=192.168.66.0/24": false, "node.ip==10.0.0.0/8": false, "node.ip==x.y": false, "node.ip!=x.y": false,
		"node.role==manager": true, "NODE.ROLE==worker": false,
		"node.platform.os==linux": true, "node.platform.arch==x86_64": true, "node.platform.arch==amd64": true,
		"node.labels.disk==ssd": true, "node.labels.Disk==ssd": false, "node.labels.zone!=b": true, "node.labels.zone==b": false,
		"engine.labels.rack==7": true, "engine.labels.rack!=7": false,
		"node.colour==red": false, "node.colour!=red": false,
	} {
		if got := Meets([]string{expr}, n); got != want {
			t.Errorf("%s: %v", expr, got)
		}
	}

	if Meets([]string{"node.id==a1", "node.role==worker"}, n) {
		t.Error("one constraint is enough")
	}
}

// Several tasks, one after the other: where do they go?
func TestChoice(t *testing.T) {
	after := func(ran time.Duration, ends ...swarm.TaskState) func(*object.Task) {
		return func(t *object.Task) {
			for _, end := range ends {
				st := object.Status{State: end, Started: noon, Time: noon.Add(ran)}
				t.Failures = FailuresAfter(&object.Task{Node: "a", Failures: t.Failures, Status: st})
			}
		}
	}

	spread := func(labels ...string) func(*object.Task) {
		var p swarm.Placement
		for _, l := range labels {
			p.Preferences = append(p.Preferences, swarm.PlacementPreference{Spread: &swarm.SpreadOver{SpreadDescriptor: l}})
		}
		return placed(p)
	}

	zone := func(z, rack string) func(*object.Node) {
		return func(n *object.Node) { label("zone", z)(n); label("rack", rack)(n) }
	}
	zones := []object.Node{node("a", zone("1", "x")), node("b", zone("1", "x")), node("c", zone("1", "y")), node("d", zone("2", "z"))}

	for _, c := range []struct {
		name  string
		nodes []object.Node
		tasks []*object.Task
		like  func(*object.Task)
		want  string
	}{
		{"in turn", []object.Node{node("a"), node("b"), node("c")}, nil, nil, "a b c a b c"},
		{"fewest of the service", []object.Node{node("a"), node("b")}, []*object.Task{on("1", "web", "a"), on("2", "db", "b"), on("3", "db", "b")}, nil, "b a b"},
		{"then fewest at all", []object.Node{node("a"), node("b")}, []*object.Task{on("1", "db", "a")}, nil, "b a b"},
		{"a node that fails often comes last", []object.Node{node("a"), node("b")}, nil, after(0, "failed", "failed", "failed"), "b b b"},
		{"twice is not often", []object.Node{node("a"), node("b")}, nil, after(0, "failed", "failed"), "a b a"},
		{"nor is once an hour", []object.Node{node("a"), node("b")}, nil, after(time.Hour, "failed", "failed", "failed"), "a b a"},
		{"one rejection is enough", []object.Node{node("a"), node("b")}, nil, after(0, "rejected"), "b b b"},
		{"spread over zones", zones, nil, spread("node.labels.zone"), "a d b d c d"},
		{"over zones, and racks within them", zones, nil, spread("node.labels.zone", "node.labels.rack"), "a d c d b d c d"},
		{"no such label", zones, nil, spread("node.labels.floor"), "a b c d"},
		{"what cannot be spread over", zones, nil, spread("node.hostname"), "a b c d"},
	} {
		s := New(c.nodes, c.tasks)
		var got []string
		for i := range len(strings.Fields(c.want)) {
			task := on(fmt.Sprint("new", i), "web", "")
			if c.like != nil {
				c.like(task)
			}
			where, _ := s.Place(task, Limits{})
			got = append(got, where)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", c.name, got, c.want)
		}
	}
}

func TestEvictions(t *testing.T) {
	older := func(t *object.Task) { t.Created = noon.Add(-time.Hour) }
	ssd := placed(swarm.Placement{Constraints: []string{"node.labels.disk==ssd"}})
	tasks := []*object.Task{on("1", "db", "a", reserve(1e9, 0)), on("2", "db", "a", reserve(1e9, 0), older), on("3", "x", "a", ssd), on("4", "x", "a")}
	for _, c := range []struct {
		name string
		node object.Node
		want string
	}{
		{"all is well", node("a", label("disk", "ssd")), ""},
		{"another label", node("a", label("disk", "hdd")), "3"},
		{"fewer processors", node("a", label("disk", "ssd"), func(n *object.Node) { n.Description.Resources.NanoCPUs = 1e9 }), "1"},
		{"paused", node("a", available("pause")), ""},
	} {
		var got []string
		for _, t := range Evictions(c.node, tasks) {
			got = append(got, t.ID)
		}
		slices.Sort(got)
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", c.name, got, c.want)
		}
	}
}
