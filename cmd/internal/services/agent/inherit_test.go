package agent

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func (h *host) InheritFiles(context.Context, string, []string) error { return nil }

func TestPredecessors(t *testing.T) {
	updated := func(b *object.Task) { b.Spec.ContainerSpec.Image = "web:2" }
	for name, c := range map[string]struct {
		change func(b *object.Task)
		want   string
	}{
		"restarts":        {func(*object.Task) {}, "b a"},
		"new constraints": {func(b *object.Task) { b.Spec.Placement = &swarm.Placement{MaxReplicas: 1} }, "b a"},
		"another replica": {func(b *object.Task) { b.Slot = 2 }, "a"},
		"another service": {func(b *object.Task) { b.Service = "other" }, "a"},
		"another host":    {func(b *object.Task) { b.Node = "host2" }, "a"},
		"another run":     {func(b *object.Task) { b.Iteration.Index++ }, "a"},
		"an update":       {updated, ""},
		"a failed update": {func(b *object.Task) { updated(b); b.Status.Time = b.Status.Started }, "a"},
	} {
		tasks := map[string]*object.Task{}
		for _, id := range []string{"a", "b", "c", "d"} {
			tasks[id] = &object.Task{
				ID: id, Service: "web", Slot: 1, Node: "host1", Iteration: &swarm.Version{},
				Spec:   swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}},
				Status: object.Status{State: swarm.TaskStateFailed, Container: id, Started: time.Unix(0, 0), Time: time.Unix(3600, 0)},
			}
		}
		c.change(tasks["b"])
		if got := strings.Join(predecessors(tasks["c"], tasks), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}

		tasks["c"].StableOn = "host2"
		if got := predecessors(tasks["c"], tasks); len(got) > 0 {
			t.Errorf("%s: a replica that returns from another host gets the files of %v", name, got)
		}
	}
}
