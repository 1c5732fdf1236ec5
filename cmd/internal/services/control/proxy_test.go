package control

import (
	"context"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// follower is a store that is behind its leader.
type follower struct {
	store.Store
	leader store.Store
}

func (f follower) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	if fresh {
		return f.leader.Range(ctx, prefix, fresh)
	}
	return f.Store.Range(ctx, prefix, fresh)
}

// putRunning stores a task that has its container's ID.
func putRunning(t *testing.T, c *Control, id, network string) {
	t.Helper()
	put(t, c, object.KeyTask+id, object.Task{ID: id, Node: "node1", Desired: swarm.TaskStateRunning})
	put(t, c, object.KeyStatus+id, object.Status{
		Node: "node1", State: swarm.TaskStateRunning, Container: id,
		Networks: []object.Attached{{Network: network, Addresses: []string{"10.0.0.2/24"}}},
	})
}

func TestProxySeesTheSuccessorOnAFollower(t *testing.T) {
	c, leader := newControl(t), newControl(t)
	putRunning(t, c, "withdrawn", "net1")
	putRunning(t, leader, "c1", "net1")
	c.Store = follower{c.Store, leader.Store}

	list, err := reporter(c).TaskList(t.Context(), api.Filters{"desired-state": {"running": true}})
	if err != nil || len(list) != 1 || list[0].ID != "c1" {
		t.Errorf("%+v, %v", list, err)
	}
}

func TestTasksHideTheDefaultBridge(t *testing.T) {
	c := newControl(t)
	putRunning(t, c, "c1", "br1")

	if task, err := reporter(c).TaskInspect(t.Context(), "c1"); err != nil || len(task.NetworksAttachments) > 0 {
		t.Errorf("%+v, %v", task.NetworksAttachments, err)
	}
}

func TestInvalidStopDelay(t *testing.T) {
	s := web()
	s.Mode.Global = &swarm.GlobalService{}
	s.Labels = map[string]string{object.LabelStopDelay: "30"}

	if err := check(&s); err == nil || !strings.Contains(err.Error(), "such as 30s") {
		t.Errorf("got %v", err)
	}
}

func TestInvalidRestartUnhealthy(t *testing.T) {
	s := web()
	s.Mode.Global = &swarm.GlobalService{}
	s.Labels = map[string]string{api.LabelRestartUnhealthy: "30"}

	if err := check(&s); err == nil || !strings.Contains(err.Error(), "such as 10m") {
		t.Errorf("got %v", err)
	}
}
