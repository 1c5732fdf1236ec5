package transfer

import (
	"testing"
	"testing/synctest"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestReplicaWaiter(t *testing.T) {
	for name, tc := range map[string]struct {
		node           string
		desired, state swarm.TaskState
		skipStopped    bool
		want           string
	}{
		"runs on the target":     {"new", swarm.TaskStateRunning, swarm.TaskStateRunning, false, "started"},
		"a job has completed":    {"new", swarm.TaskStateComplete, swarm.TaskStateComplete, false, "started"},
		"only the old task runs": {"old", swarm.TaskStateRunning, swarm.TaskStateRunning, true, "timeout: running"},
		"is stopped":             {"old", swarm.TaskStateShutdown, swarm.TaskStateShutdown, false, "timeout: shutdown"},
		"is stopped and skipped": {"old", swarm.TaskStateShutdown, swarm.TaskStateShutdown, true, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			st := memstore.New()
			service := object.Service{ID: "s", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "db"}}}
			slot := 1
			if isJob := tc.desired == swarm.TaskStateComplete; isJob {
				service.Spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
				slot = 0 // a job's tasks count from 0, and its replicas from 1
			}
			err := store.PutJSON(t.Context(), st, nil, map[string]any{
				object.KeyService + "s": service,
				object.KeyTask + "t":    object.Task{ID: "t", Name: "db", Slot: slot, Node: tc.node, Desired: tc.desired},
				object.KeyStatus + "t":  object.Status{Node: tc.node, State: tc.state},
			})
			if err != nil {
				t.Fatal(err)
			}

			var got string
			waiter := ReplicaWaiter{
				Store:          st,
				SkipStopped:    tc.skipStopped,
				UsesNewVolumes: func(task *object.Task) bool { return task.Node == "new" },
				OnStarted:      func(object.Replica) { got = "started" },
				OnTimeout:      func(_ object.Replica, status string) { got = "timeout: " + status },
			}
			waiter.Wait(t.Context(), []object.Replica{{Service: "db", Slot: 1}})
			if got != tc.want {
				t.Errorf("%s: got %q, want %q", name, got, tc.want)
			}
		})
	}
}
