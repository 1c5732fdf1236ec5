package move

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// three returns the hosts a, b and c, with the service db and its volume data on a.
func three() *view {
	v := &view{services: map[string]*object.Service{}, copies: map[string][]volume.Instance{}}
	for _, id := range []string{"a", "b", "c"} {
		v.nodes = append(v.nodes, node(id))
	}
	v.run("db", "data")
	return v
}

func node(id string) swarm.Node {
	n := swarm.Node{ID: id}
	n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
	return n
}

func (v *view) run(service string, volumes ...string) {
	s, spec := &object.Service{}, &swarm.ContainerSpec{}
	s.Spec.Name, s.Spec.TaskTemplate.ContainerSpec, v.services[service] = service, spec, s

	for _, name := range volumes {
		spec.Mounts = append(spec.Mounts, mount.Mount{Type: mount.TypeVolume, Source: name})
		v.bindings = append(v.bindings, &object.Binding{Replica: object.Replica{Service: service, Slot: 1}, Volume: name, Node: "a"})
		v.copies["a"] = append(v.copies["a"], volume.Instance{Name: name})
	}
}

func TestRefusals(t *testing.T) {
	for want, change := range map[string]func(v *view, db *swarm.TaskSpec){
		"<nil>":                          func(v *view, _ *swarm.TaskSpec) { v.run("db", "dropped"); v.run("db", "data") },
		"b is down":                      func(v *view, _ *swarm.TaskSpec) { v.nodes[1].Status.State = swarm.NodeStateDown },
		"--availability active b":        func(v *view, _ *swarm.TaskSpec) { v.nodes[1].Spec.Availability = swarm.NodeAvailabilityDrain },
		"db is global":                   func(v *view, _ *swarm.TaskSpec) { v.bindings[0].Global = "a" },
		"move --from a data dump keys b": func(v *view, _ *swarm.TaskSpec) { v.run("dump", "data", "dump"); v.run("up", "dump", "keys") },
		"--constraint-rm 'node.id==a' db": func(_ *view, db *swarm.TaskSpec) {
			db.Placement = &swarm.Placement{Constraints: []string{"node.id!=c", "node.id==a"}}
		},
		"unsupported platform": func(v *view, db *swarm.TaskSpec) {
			db.Placement = &swarm.Placement{Platforms: []swarm.Platform{{OS: "linux", Architecture: "amd64"}}}
			v.nodes[1].Description.Platform = swarm.Platform{OS: "linux", Architecture: "arm64"}
		},
		"insufficient resources": func(_ *view, db *swarm.TaskSpec) {
			db.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: 1}}
		},
		"host-mode port already in use": func(v *view, _ *swarm.TaskSpec) {
			v.services["db"].Endpoint.Ports = []swarm.PortConfig{{PublishMode: swarm.PortConfigPublishModeHost, PublishedPort: 5432}}
			v.tasks = []*object.Task{{Name: "other", Node: "b", Desired: swarm.TaskStateRunning, Endpoint: v.services["db"].Endpoint}}
		},
		"minictl deploy --home b": func(v *view, db *swarm.TaskSpec) {
			v.services["db"].Spec.Labels = map[string]string{api.LabelStack: "shop"}
			db.Placement = &swarm.Placement{Constraints: []string{"node.id==a"}}
		},
		"but volume files is on a": func(v *view, db *swarm.TaskSpec) {
			db.ContainerSpec.Mounts = append(db.ContainerSpec.Mounts, mount.Mount{Type: mount.TypeVolume, Source: "files"})
			v.copies["a"] = append(v.copies["a"], volume.Instance{Name: "files", Portable: true})
		},
		"vpn.1 could not start there": func(v *view, _ *swarm.TaskSpec) {
			v.run("vpn", "keys")
			v.services["db"].Options.Joins = []object.Join{{Service: "vpn"}}
		},
		"max replicas per node": func(v *view, db *swarm.TaskSpec) {
			db.Placement = &swarm.Placement{MaxReplicas: 1}
			v.tasks = []*object.Task{{Name: "db", Slot: 2, Node: "b", Desired: swarm.TaskStateRunning}}
		},
	} {
		v := three()
		change(v, &v.services["db"].Spec.TaskTemplate)
		if _, err := v.plan([]string{"data"}, "a", "b", nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestReplicaThatWasScaledAwayTakesNoPort(t *testing.T) {
	v := three()
	v.services["db"].Endpoint.Ports = []swarm.PortConfig{{PublishMode: swarm.PortConfigPublishModeHost, PublishedPort: 5432}}
	v.bindings = append(v.bindings, &object.Binding{Replica: object.Replica{Service: "db", Slot: 2}, Volume: "data", Node: "a"})
	v.tasks = []*object.Task{{Name: "db", Slot: 1, Node: "a", Desired: swarm.TaskStateRunning}}

	_, err := v.plan([]string{"data"}, "a", "b", nil)
	must(t, err)
}

func TestOtherUsersAreNamed(t *testing.T) {
	for want, u := range map[string]user{
		"minictl stop psql":             {Name: "psql", Running: true},
		"container psql stays on a":     {Name: "psql"},
		"minictl service scale cache=0": {Service: "cache", Running: true},
	} {
		if got := fmt.Sprint(three().plan([]string{"data"}, "a", "b", []user{u})); !strings.Contains(got, want) {
			t.Errorf("%s, want %q", got, want)
		}
	}
}

func TestHome(t *testing.T) {
	for want, change := range map[string]func(v *view){
		"a<nil>":              func(*view) {},
		"c<nil>":              func(v *view) { v.copies["a"][0].MovedTo = "c" },
		"a, c each have":      func(v *view) { v.bindings = nil },
		"on a, which is down": func(v *view) { v.nodes[0].Status.State = swarm.NodeStateDown },
		"no host":             func(v *view) { v.copies = nil },
		"is bound to":         func(v *view) { v.nodes, v.bindings[0].ID = v.nodes[1:], "lost" },
	} {
		v := three()
		v.copies["c"] = []volume.Instance{{Name: "data"}}
		change(v)
		if n, err := v.home("data"); !strings.Contains(fmt.Sprint(n.ID, err), want) {
			t.Errorf("%s, %v; want %q", n.ID, err, want)
		}
	}
}
