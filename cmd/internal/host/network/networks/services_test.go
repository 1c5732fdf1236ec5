package networks

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// TestNetworkOfServices checks that removing a network right after its service, as docker stack rm does, waits for the
// tasks. A service, or a task that should keep running, prevents the removal.
func TestNetworkOfServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := memstore.New()
		put := func(key string, v any) {
			op, err := object.Put(key, v)
			if err == nil {
				_, err = st.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
			}
			if err != nil {
				t.Fatal(err)
			}
		}

		remove := func(key string) {
			if _, err := st.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Delete: true}}}); err != nil {
				t.Fatal(err)
			}
		}

		spec := swarm.TaskSpec{Networks: []swarm.NetworkAttachmentConfig{{Target: "net1"}}}
		task := object.Task{ID: "task1", Service: "web", Node: "a", Spec: spec, Desired: swarm.TaskStateRunning}
		put(object.KeyService+"web", object.Service{ID: "web", Spec: swarm.ServiceSpec{TaskTemplate: spec}})
		put(object.KeyTask+"task1", task)

		left := func() error {
			stuck, err := awaitTasks(t.Context(), st, "net1", func(node string) bool { return node == "down" })
			if stuck != nil {
				return keptBy("net1", "task", stuck.ID)
			}
			return err
		}
		const refused = "rpc error: code = FailedPrecondition desc = network net1 is in use by "
		if err := left(); !errdefs.IsInvalidArgument(err) || err.Error() != refused+"service web" {
			t.Error(err)
		}
		put(object.KeyService+"web", object.Service{ID: "web"}) // an update takes it off the network
		if err := left(); !errdefs.IsInvalidArgument(err) || err.Error() != refused+"task task1" {
			t.Error(err)
		}

		remove(object.KeyService + "web")
		if err := left(); !errdefs.IsInvalidArgument(err) || err.Error() != refused+"task task1" {
			t.Errorf("a task that does not end: %v", err)
		}

		// The wait follows the longest grace period, and ignores tasks on a host that is down.
		put(object.KeyTask+"task2", object.Task{ID: "task2", Node: "a", Spec: spec})
		put(object.KeyTask+"task3", object.Task{ID: "task3", Node: "down", Spec: spec})
		task.Spec.ContainerSpec = &swarm.ContainerSpec{StopGracePeriod: new(time.Hour)}
		put(object.KeyTask+"task1", task)

		done := make(chan error, 1)
		go func() { done <- left() }()
		select {
		case err := <-done:
			t.Fatalf("before the task has ended: %v", err)
		case <-time.After(time.Hour):
		}

		remove(object.KeyTask + "task2")
		put(object.KeyStatus+"task1", object.Status{Node: "a", State: swarm.TaskStateShutdown})
		if err := <-done; err != nil {
			t.Error(err)
		}
		if stuck, err := awaitTasks(t.Context(), st, "net2", nil); stuck != nil || err != nil {
			t.Error(err)
		}
		st.Close()
	})
}
