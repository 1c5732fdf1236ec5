package leader

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func (w *world) EnsureEdge(context.Context) (string, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.noRoom {
		return "", errors.New("no subnet is free")
	}
	w.edge = "edge"
	return w.edge, nil
}

func (w *world) RemoveEdge(context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.edge = ""
	return nil
}

func TestEdgeNetworkFollowsTheRoutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		w.lead("a")

		s := object.Service{ID: "s"}
		s.Spec.Name, s.Spec.TaskTemplate.ContainerSpec = "web", &swarm.ContainerSpec{Image: "web"}
		route := func(text string) {
			s.Spec.Labels = map[string]string{api.LabelRoutes: text}
			op, _ := object.Put(object.KeyService+s.ID, s)
			if _, err := w.store.Txn(t.Context(), store.Txn{Then: []store.Op{op}}); err != nil {
				t.Fatal(err)
			}
		}
		settles := func(network string, noRoom bool) {
			t.Helper()
			time.Sleep(3 * cleanupInterval) //nolint:forbidigo // virtual time
			synctest.Wait()

			tasks, err := object.Tasks(t.Context(), w.store, false)
			w.mu.Lock()
			defer w.mu.Unlock()
			if err != nil || len(tasks) != 1 || tasks[0].Routed.Network != network || w.edge != network {
				t.Fatalf("network %q, want %q; tasks %v, %v", w.edge, network, tasks, err)
			}
			w.noRoom = noRoom
		}

		route("")
		settles("", true)
		route("web.internal:80")
		settles("", false) // the replica runs without
		settles("edge", false)
		route("")
		settles("", false)
	})
}
