package volumebinding

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestAdviceOnADirectoryNamesItsCopies(t *testing.T) {
	s := &object.Service{}
	s.Spec.Labels = map[string]string{api.LabelStack: "shop"}
	s.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: PinTo("a")}

	name := api.DirectoryVolumeName("shop", "/shop/data")
	copyFirst := "stop the service, run minictl volume copy " + name + ", and "
	restore := "run minictl volume restore " + name + " --to HOST"
	for _, c := range []struct {
		source string
		state  swarm.NodeState
		want   string
	}{
		{"/media", swarm.NodeStateDown, ", which has no copies"},
		{"/shop/data", swarm.NodeStateDown, ". For the files of /shop/data, " + restore},
		{"/shop/data/pg", swarm.NodeStateDown, ". For the files of /shop/data/pg, " + restore},
		{"/shop/data", swarm.NodeStateReady, ". For the files of /shop/data, " + copyFirst + restore},
	} {
		nodes := []object.Node{
			{Node: swarm.Node{ID: "a", Status: swarm.NodeStatus{State: c.state}}},
			{Node: swarm.Node{ID: "b"}, Snapshots: []object.Snapshot{{VolumeCopy: api.VolumeCopy{Volume: name}}}},
		}
		if got := describeHostPaths(s, []Storage{{Source: c.source}}, nodes); got != "it mounts "+c.source+c.want {
			t.Errorf("%s on a host that is %s: got %q", c.source, c.state, got)
		}
	}
}
