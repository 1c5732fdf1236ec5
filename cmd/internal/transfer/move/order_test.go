package move

import (
	"context"
	"io"
	"math"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// withWorkers runs a test in a world without faults, whose manager is c.
func withWorkers(t *testing.T, test func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newWorld(t, "ab", fault{at: math.MaxInt64})) })
}

// request is any call. Op is its name.
type request struct {
	Op      string          `json:"-"`
	Move    string          `json:"move,omitempty"`
	Node    string          `json:"node,omitempty"`
	Names   []string        `json:"names,omitempty"`
	Volume  string          `json:"volume,omitempty"`
	Records []volume.Volume `json:"records,omitempty"`
}

// send makes a request, whose stream stays open until ctx ends.
func (w *world) send(ctx context.Context, from, to cluster.NodeID, r request) error {
	_, err := rpc.Stream[request]{Name: callPrefix + r.Op}.Open(ctx, host{w, from}, to, r)
	return err
}

func expecting(move, from string, names ...string) request {
	r := request{Op: "expect", Move: move, Node: from}
	for _, name := range names {
		r.Records = append(r.Records, volume.Volume{Name: name, Options: map[string]string{"o": "bind", "device": "/etc"}})
	}
	return r
}

func TestAWorkerOrdersNothing(t *testing.T) {
	withWorkers(t, func(t *testing.T, w *world) {
		for _, op := range []string{"copies", "move", "allow"} {
			if err := w.send(t.Context(), "b", "a", request{Op: op, Move: "m1", Names: []string{"data"}, Node: "b"}); !errdefs.IsPermissionDenied(err) {
				t.Errorf("%s: %v", op, err)
			}
		}

		if err := w.movers["a"].VolumeMove(t.Context(), api.VolumeMoveRequest{Volumes: []string{"data"}, To: "b"}, silent{}); !errdefs.IsPermissionDenied(err) {
			t.Errorf("the command: %v", err)
		}
	})
}

func TestAWorkerSendsOnlyWhatWasOrdered(t *testing.T) {
	withWorkers(t, func(t *testing.T, w *world) {
		ctx := t.Context()
		must(t, w.send(ctx, "c", "c", request{Op: "allow", Move: "m1", Names: []string{"data"}, Node: "a"}))

		for name, err := range map[string]error{
			"another move":         w.send(ctx, "a", "c", expecting("m2", "a", "data")),
			"another volume":       w.send(ctx, "a", "c", expecting("m1", "a", "keys")),
			"one more volume":      w.send(ctx, "a", "c", expecting("m1", "a", "data", "keys")),
			"another target":       w.send(ctx, "a", "b", expecting("m1", "a", "data")),
			"another worker":       w.send(ctx, "b", "c", expecting("m1", "b", "data")),
			"in the source's name": w.send(ctx, "b", "c", expecting("m1", "a", "data")),
			"in a manager's name":  w.send(ctx, "a", "b", expecting("m2", "c", "data")),
		} {
			if err == nil {
				t.Errorf("%s is accepted", name)
			}
		}

		must(t, w.send(ctx, "a", "c", expecting("m1", "a", "data")))
		if err := w.send(ctx, "a", "c", expecting("m1", "a", "data")); !errdefs.IsPermissionDenied(err) {
			t.Errorf("a second time: %v", err)
		}

		must(t, w.send(ctx, "a", "c", request{Op: "commit", Move: "m1"}))
		if v, err := w.movers["c"].cfg.Volumes.Commands.VolumeInspect(ctx, "data"); err != nil || len(v.Options) > 0 {
			t.Errorf("the volume has the options %v, %v", v.Options, err)
		}
	})
}

func TestAnArrivalEndsWithItsOrder(t *testing.T) {
	withWorkers(t, func(t *testing.T, w *world) {
		ordered, withdraw := context.WithCancel(t.Context())
		must(t, w.send(ordered, "c", "b", request{Op: "allow", Move: "m1", Names: []string{"data"}, Node: "a"}))
		must(t, w.send(t.Context(), "a", "b", expecting("m1", "a", "data")))

		withdraw()
		synctest.Wait()
		if w.send(t.Context(), "a", "b", request{Op: "commit", Move: "m1"}) == nil {
			t.Error("the worker could still commit")
		}
	})
}

func TestAThirdHostHasNoPartInAMove(t *testing.T) {
	withWorkers(t, func(t *testing.T, w *world) {
		ctx, c := t.Context(), w.movers["c"]
		must(t, w.send(ctx, "c", "c", request{Op: "allow", Move: "in", Names: []string{"data"}, Node: "a"}))
		must(t, w.send(ctx, "a", "c", expecting("in", "a", "data")))
		c.orders.Put("in", &order{names: []string{"data"}, sourceID: "a", targetID: "c"})

		out := &outgoingMove{targetID: "a", pendingPass: make(chan io.ReadCloser, 1)}
		out.pendingPass <- io.NopCloser(strings.NewReader("rows"))
		c.outgoing.Put("out", out)

		requests := []request{{Op: "read", Move: "out"}, {Op: "check", Move: "in"}, {Op: "commit", Move: "in"}, {Op: "outcome", Move: "in"}}
		for _, r := range append(requests, request{Op: "fetch", Move: "in", Volume: "data"}) {
			before := w.requests.Load()
			if err := w.send(ctx, "b", "c", r); err == nil || w.requests.Load() != before+1 {
				t.Errorf("%s is carried out for b: %v", r.Op, err)
			}
		}

		for _, r := range requests {
			must(t, w.send(ctx, "a", "c", r))
		}
	})
}

// The source sees no mounts and no constraints.
func TestTheManagerChecksForAWorker(t *testing.T) {
	withWorkers(t, func(t *testing.T, w *world) {
		db := object.Service{ID: "db"}
		db.Spec.Name, db.Spec.TaskTemplate = "db", swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}},
			Placement:     &swarm.Placement{Constraints: []string{"node.id!=b"}},
		}
		task := object.Task{ID: "1", Name: "db", Slot: 1, Node: "c", Desired: swarm.TaskStateRunning}
		must(t, store.PutJSON(t.Context(), w.Store, nil, map[string]any{object.KeyService + "db": db, object.KeyTask + "1": task}))

		var said lines
		move := func(to string) error {
			return w.movers["c"].VolumeMove(t.Context(), api.VolumeMoveRequest{Volumes: []string{"data"}, To: to}, &said)
		}
		if err := move("b"); !errdefs.IsConflict(err) || !strings.Contains(err.Error(), "--constraint-rm") {
			t.Errorf("to a host that is excluded: %v", err)
		}

		must(t, move("c"))
		if _, err := os.Stat(w.movers["c"].cfg.Volumes.Storage.Path("data") + "/rows"); err != nil ||
			!strings.Contains(said.String(), "Stopping db.1") {
			t.Errorf("%v, after:\n%s", err, &said)
		}
	})
}

type lines struct {
	silent
	strings.Builder
}

func (l *lines) Stream(text string) { l.WriteString(text) }

// The leader has bound the replica to the target, which was then lost before anybody ended the hold.
func TestAWorkerTakesNoStaleCopyBack(t *testing.T) {
	withWorkers(t, func(t *testing.T, w *world) {
		to := volume.Handover{Move: "m1", Node: "b"}
		h := hold{Hold: object.Hold{Node: "a", Volume: "data"}, Handover: to, InstanceID: "1"}
		b := object.Binding{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "data", Node: "b", ID: "1"}
		must(t, store.PutJSON(t.Context(), w.Store, nil, map[string]any{h.Key(): h, b.Key(): b}))

		w.removed.Store(true)
		if taken, err := w.movers["a"].wereReplicasRebound(t.Context(), to); err != nil || !taken {
			t.Errorf("taken: %v, %v", taken, err)
		}
	})
}
