package volumebinding

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

func host(id string, copies ...volume.Instance) object.Node {
	n := object.Node{Volumes: copies, Identifies: true, Worker: id == "worker"}
	n.ID, n.Status.State = id, swarm.NodeStateReady
	return n
}

func boundTo(node, host string) []*object.Binding {
	return []*object.Binding{{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "data", Node: node, Host: host, ID: "1"}}
}

func TestAWorkersReportKeepsNoOtherReplicaWaiting(t *testing.T) {
	excluded, grown := service("db", 1, vol("new"), "node.id!=worker"), service("db", 1, vol("new"))
	grown.Spec.TaskTemplate.ContainerSpec.Mounts = append(grown.Spec.TaskTemplate.ContainerSpec.Mounts, vol("data"))

	for name, s := range map[string]*object.Service{"excluded by a constraint": excluded, "bound to the manager": grown} {
		for _, lie := range []volume.Instance{{Name: "new", ID: "2"}, {Name: "new", Portable: true}} {
			manager := host("manager", volume.Instance{Name: "data", ID: "1"})
			tb := New(State{Services: []*object.Service{s}, Nodes: []object.Node{manager, host("worker", lie)}, Bindings: boundTo("manager", "")})

			if v := tb.Where(s, Example(s, 1), stackWait); v.Wait != "" || !v.Allow(manager) {
				t.Errorf("%s, and the worker reports %+v: it may not run on the manager: %s", name, lie, v.Wait)
			}
		}
	}
}

func TestAReplicaGoesToItsDataOnAWorker(t *testing.T) {
	s, manager, worker := service("db", 1, vol("data")), host("manager"), host("worker", volume.Instance{Name: "data", ID: "1"})
	v := New(State{Services: []*object.Service{s}, Nodes: []object.Node{manager, worker}}).Where(s, Example(s, 1), stackWait)
	if v.Wait != "" || v.Allow(manager) || !v.Allow(worker) {
		t.Errorf("%+v", v)
	}
}

func TestAWorkersWordAloneMovesNoBinding(t *testing.T) {
	data := volume.Instance{Name: "data", ID: "1"}
	for name, c := range map[string]struct {
		node, host string
		manager    object.Node
		want       string
	}{
		"the manager has lost it":    {"manager", "manager", host("manager"), "manager"},
		"its host has left":          {"gone", "gone", host("manager"), "gone"},
		"a manager has it too":       {"gone", "gone", host("manager", data), "manager"},
		"it has moved elsewhere":     {"manager", "manager", host("manager", volume.Instance{Name: "data", ID: "1", MovedTo: "other"}), "manager"},
		"it has moved to the worker": {"manager", "manager", host("manager", volume.Instance{Name: "data", ID: "1", MovedTo: "worker"}), "worker"},
		"the worker has rejoined":    {"gone", "worker", host("manager"), "worker"},
	} {
		tb := New(State{Nodes: []object.Node{c.manager, host("worker", data)}, Bindings: boundTo(c.node, c.host)})
		if tb.Reconcile(nil); tb.All()[0].Node != c.want {
			t.Errorf("%s: bound to %s, want %s", name, tb.All()[0].Node, c.want)
		}
	}
}
