package move

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

// three returns the hosts a, b and c, with the service db and its volume data on a.
func three() *view {
	v := &view{View: transfer.View{Services: map[string]*object.Service{}}}
	for _, id := range []string{"a", "b", "c"} {
		v.Nodes = append(v.Nodes, object.Node{Node: node(id)})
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
	s.Spec.Name, s.Spec.TaskTemplate.ContainerSpec, v.Services[service] = service, spec, s

	for _, name := range volumes {
		spec.Mounts = append(spec.Mounts, mount.Mount{Type: mount.TypeVolume, Source: name})
		v.Bindings = append(v.Bindings, &object.Binding{Replica: object.Replica{Service: service, Slot: 1}, Volume: name, Node: "a"})
		v.Nodes[0].Volumes = append(v.Nodes[0].Volumes, volume.Instance{Name: name})
	}
}

func TestRefusals(t *testing.T) {
	for want, change := range map[string]func(v *view, db *swarm.TaskSpec){
		"<nil>":                          func(v *view, _ *swarm.TaskSpec) { v.run("db", "dropped"); v.run("db", "data") },
		"b is down":                      func(v *view, _ *swarm.TaskSpec) { v.Nodes[1].Status.State = swarm.NodeStateDown },
		"--availability active b":        func(v *view, _ *swarm.TaskSpec) { v.Nodes[1].Spec.Availability = swarm.NodeAvailabilityDrain },
		"db is global":                   func(v *view, _ *swarm.TaskSpec) { v.Bindings[0].Global = "a" },
		"move --from a data dump keys b": func(v *view, _ *swarm.TaskSpec) { v.run("dump", "data", "dump"); v.run("up", "dump", "keys") },
		"--constraint-rm 'node.id==a' db": func(_ *view, db *swarm.TaskSpec) {
			db.Placement = &swarm.Placement{Constraints: []string{"node.id!=c", "node.id==a"}}
		},
		"unsupported platform": func(v *view, db *swarm.TaskSpec) {
			db.Placement = &swarm.Placement{Platforms: []swarm.Platform{{OS: "linux", Architecture: "amd64"}}}
			v.Nodes[1].Description.Platform = swarm.Platform{OS: "linux", Architecture: "arm64"}
		},
		"insufficient resources": func(_ *view, db *swarm.TaskSpec) {
			db.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: 1}}
		},
		"host-mode port already in use": func(v *view, _ *swarm.TaskSpec) {
			v.Services["db"].Endpoint.Ports = []api.ServicePort{{PortConfig: swarm.PortConfig{PublishMode: swarm.PortConfigPublishModeHost, PublishedPort: 5432}}}
			v.Tasks = []*object.Task{{Name: "other", Node: "b", Desired: swarm.TaskStateRunning, Endpoint: v.Services["db"].Endpoint}}
		},
		"minictl deploy --home b": func(v *view, db *swarm.TaskSpec) {
			v.Services["db"].Spec.Labels = map[string]string{api.LabelStack: "shop"}
			db.Placement = &swarm.Placement{Constraints: []string{"node.id==a"}}
		},
		"but volume files is on a": func(v *view, db *swarm.TaskSpec) {
			db.ContainerSpec.Mounts = append(db.ContainerSpec.Mounts, mount.Mount{Type: mount.TypeVolume, Source: "files"})
			v.Nodes[0].Volumes = append(v.Nodes[0].Volumes, volume.Instance{Name: "files", Portable: true})
		},
		"vpn.1 could not start there": func(v *view, _ *swarm.TaskSpec) {
			v.run("vpn", "keys")
			v.Services["db"].Options.Joins = []object.Join{{Service: "vpn"}}
		},
		"max replicas per node": func(v *view, db *swarm.TaskSpec) {
			db.Placement = &swarm.Placement{MaxReplicas: 1}
			v.Tasks = []*object.Task{{Name: "db", Slot: 2, Node: "b", Desired: swarm.TaskStateRunning}}
		},
	} {
		v := three()
		change(v, &v.Services["db"].Spec.TaskTemplate)
		if _, err := v.planMove([]string{"data"}, "a", "b", nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestReplicaThatWasScaledAwayTakesNoPort(t *testing.T) {
	v := three()
	v.Services["db"].Endpoint.Ports = []api.ServicePort{{PortConfig: swarm.PortConfig{PublishMode: swarm.PortConfigPublishModeHost, PublishedPort: 5432}}}
	v.Bindings = append(v.Bindings, &object.Binding{Replica: object.Replica{Service: "db", Slot: 2}, Volume: "data", Node: "a"})
	v.Tasks = []*object.Task{{Name: "db", Slot: 1, Node: "a", Desired: swarm.TaskStateRunning}}

	_, err := v.planMove([]string{"data"}, "a", "b", nil)
	must(t, err)
}

func TestOtherUsersAreNamed(t *testing.T) {
	for want, u := range map[string]volumeUser{
		"minictl --node a stop psql":    {Name: "psql", Running: true},
		"container psql stays on a":     {Name: "psql"},
		"minictl service scale cache=0": {Service: "cache", Running: true},
	} {
		if got := fmt.Sprint(three().planMove([]string{"data"}, "a", "b", []volumeUser{u})); !strings.Contains(got, want) {
			t.Errorf("%s, want %q", got, want)
		}
	}
}

func TestFindSource(t *testing.T) {
	for want, change := range map[string]func(v *view){
		"a<nil>":              func(*view) {},
		"c<nil>":              func(v *view) { v.Nodes[0].Volumes[0].MovedTo = "c" },
		"a, c each have":      func(v *view) { v.Bindings = nil },
		"on a, which is down": func(v *view) { v.Nodes[0].Status.State = swarm.NodeStateDown },
		"no host":             func(v *view) { v.Nodes[0].Volumes, v.Nodes[2].Volumes = nil, nil },
		"is bound to":         func(v *view) { v.Nodes, v.Bindings[0].ID = v.Nodes[1:], "lost" },
		"does not exist until": func(v *view) {
			v.Nodes[2].Volumes[0].ID = "other"
			v.Nodes, v.Bindings[0].ID = v.Nodes[1:], ""
		},
	} {
		v := three()
		v.Nodes[2].Volumes = []volume.Instance{{Name: "data"}}
		change(v)
		if n, err := v.findSource("data"); !strings.Contains(fmt.Sprint(n.ID, err), want) {
			t.Errorf("%s, %v; want %q", n.ID, err, want)
		}
	}
}
