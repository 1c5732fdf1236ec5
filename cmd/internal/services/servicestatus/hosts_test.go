package servicestatus

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestPinned(t *testing.T) {
	facts := Facts{Nodes: map[string]object.Node{}}
	for name, state := range map[string]swarm.NodeState{"a": "ready", "b": "ready", "c": "down"} {
		facts.Nodes[name] = object.NodeOf(swarm.Node{Description: swarm.NodeDescription{Hostname: name}, Status: swarm.NodeStatus{State: state}})
	}
	notOn := func(host string) swarm.TaskSpec {
		return swarm.TaskSpec{Placement: &swarm.Placement{Constraints: []string{"node.hostname!=" + host}}}
	}

	for name, tt := range map[string]struct {
		template swarm.TaskSpec
		want     bool
	}{
		"another host suits":     {notOn("c"), false},
		"only a dead host suits": {notOn("b"), true},
		"never restarted":        {swarm.TaskSpec{RestartPolicy: &swarm.RestartPolicy{Condition: "none"}}, true},
	} {
		service := &object.Service{Spec: swarm.ServiceSpec{TaskTemplate: tt.template}}
		if got := facts.isPinned(service, Count{Replicas: []Replica{{Host: "a", State: Serving}}}); got != tt.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
