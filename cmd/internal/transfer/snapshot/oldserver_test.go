package snapshot

import (
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestNoRestoreBesideAServerThatCannotBeStopped(t *testing.T) {
	for _, c := range []struct {
		host    swarm.NodeState
		task    swarm.TaskState
		volume  string
		refused bool
	}{
		{swarm.NodeStateUnknown, swarm.TaskStateRunning, "data", true},
		{swarm.NodeStateUnknown, swarm.TaskStateStarting, "data", true},
		{swarm.NodeStateUnknown, swarm.TaskStateShutdown, "data", false},
		{swarm.NodeStateUnknown, swarm.TaskStateRunning, "other", false},
		{swarm.NodeStateDown, swarm.TaskStateRunning, "data", false},
		{swarm.NodeStateReady, swarm.TaskStateRunning, "data", false},
	} {
		plan := restorePlan{names: []string{"data"}}
		plan.currentHost.Node = swarm.Node{ID: "a", Status: swarm.NodeStatus{State: c.host}}
		var v view
		v.Tasks = []*object.Task{{Node: "a", Volumes: map[string]string{c.volume: "1"}, Status: object.Status{State: c.task}}}

		plan.view = &v
		if err := plan.checkOldServerCanStop(); errdefs.IsConflict(err) != c.refused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
