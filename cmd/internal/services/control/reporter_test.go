package control

import (
	"context"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/object/objecttest"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// reporter observes two live hosts and a dead one.
func reporter(c *Control) Reporter {
	return Reporter{c, func(_ context.Context, networks map[string]bool) (servicestatus.Facts, error) {
		dead := swarm.Node{Status: swarm.NodeStatus{State: swarm.NodeStateDown}}
		nodes := map[string]object.Node{"node1": {}, "other": {}, "dead": {Node: dead}}
		return servicestatus.Facts{Self: "self", Nodes: nodes, Networks: networks, Routed: map[servicestatus.Container]bool{{Node: "node1", ID: "c1"}: true}}, nil
	}}
}

// A proxy that picks its back ends by desired state and state gets only tasks that serve.
func TestProxySeesServingTasks(t *testing.T) {
	c := newControl(t)
	on := func(network string) []object.Attached {
		return []object.Attached{{Network: network, Addresses: []string{"10.0.0.2/24"}}}
	}
	for id, st := range map[string]object.Status{
		"serves":    {Node: "node1", Networks: on("br1")},
		"lost":      {Node: "dead"},
		"stopping":  {Node: "node1", Down: "unhealthy"},
		"withdrawn": {Node: "node1", Networks: on("net1")},
	} {
		st.State = swarm.TaskStateRunning
		put(t, c, object.KeyTask+id, object.Task{ID: id, Node: st.Node, Desired: swarm.TaskStateRunning})
		put(t, c, object.KeyStatus+id, st)
	}

	list, err := reporter(c).TaskList(t.Context(), api.Filters{"desired-state": {"running": true}})
	if err != nil || len(list) != 1 || list[0].ID != "serves" {
		t.Errorf("%+v, %v", list, err)
	}

	lost, err := reporter(c).TaskInspect(t.Context(), "lost")
	if err != nil || lost.DesiredState != swarm.TaskStateShutdown || lost.Status.Err != "host dead is down" {
		t.Errorf("%+v, %v", lost, err)
	}
}

func TestIsRestart(t *testing.T) {
	c := newControl(t)
	put(t, c, object.KeyTask+"new", object.Task{ID: "new", Replaces: "old"})

	for state, want := range map[swarm.TaskState]bool{"failed": true, "complete": true, "shutdown": false, "running": false} {
		put(t, c, object.KeyStatus+"old", objecttest.WithEnd(object.Status{State: state}))
		if got := reporter(c).IsRestart(t.Context(), "new"); got != want {
			t.Errorf("after a task that is %s: %v", state, got)
		}
	}
}
