package move

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// world is the hosts a and b and their store. A fault strikes at one of the requests between them.
type world struct {
	*memstore.Store
	movers map[cluster.NodeID]*Mover

	fault           fault
	requests        atomic.Int64
	hangUp          context.CancelFunc
	healed, removed atomic.Bool // the fault is over; b has left the cluster
}

type fault struct {
	at      int64
	arrives bool // only the answer is lost
	lasts   bool // later requests fail too
	client  bool // instead, the client goes away
	fatal   bool // b never returns
}

func (w *world) request(do func() error) error {
	switch n, f := w.requests.Add(1), w.fault; {
	case w.healed.Load() || n < f.at || n > f.at && !f.lasts:
		return do()
	case f.client:
		w.hangUp()
		return do()
	case n == f.at && f.arrives:
		_ = do()
	}
	return errdefs.ErrUnavailable
}

func (w *world) Txn(ctx context.Context, t store.Txn) (store.Revision, error) {
	return 0, w.request(func() error {
		_, err := w.Store.Txn(ctx, t)
		return err
	})
}

func (w *world) Stream(ctx context.Context, to cluster.NodeID, _ string, r any) (stream io.ReadCloser, err error) {
	raw, _ := json.Marshal(r)
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, cancel)

	err = w.request(func() (err error) {
		if stream, err = w.movers[to].Serve(ctx, raw); err == nil {
			opened := stream
			context.AfterFunc(ctx, func() { opened.Close() })
		}
		return err
	})
	if err != nil {
		cancel()
		return nil, err
	}
	return stream, nil
}

func (w *world) NodeList(context.Context, api.Filters) ([]swarm.Node, error) {
	return []swarm.Node{node("a"), node("b")}, nil
}

func (w *world) NodeInspect(_ context.Context, id string) (swarm.Node, error) {
	if id == "b" && w.removed.Load() {
		return swarm.Node{}, errdefs.ErrNotFound
	}
	return node(id), nil
}

func (*world) ContainerList(context.Context, api.ListOptions) ([]container.Summary, error) {
	return nil, nil
}

type host struct {
	*world
	id cluster.NodeID
}

func (h host) Self() cluster.Node { return cluster.Node{ID: h.id, Name: string(h.id)} }

type silent struct{}

func (silent) Status(string, string, int64, int64) {}
func (silent) Stream(string)                       {}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// newWorld has the volume data on a, bound to a replica.
func newWorld(t *testing.T, f fault) *world {
	t.Helper()
	w := &world{Store: memstore.New(), movers: map[cluster.NodeID]*Mover{}, fault: f}
	for _, id := range []cluster.NodeID{"a", "b"} {
		db, err := state.Open(t.TempDir() + "/state.db")
		must(t, err)
		t.Cleanup(func() { _ = db.Close() })

		log := slog.New(slog.DiscardHandler)
		w.movers[id] = New(Config{
			Log: log, Cluster: host{w, id}, Store: w, Peers: w, Nodes: w, Containers: w,
			Explain: func(_ string, err error) error { return err },
			Volumes: volumes.New(volumes.Config{Log: log, Events: eventlog.New(), State: db, Dir: t.TempDir()}),
		})
	}

	v := w.movers["a"].cfg.Volumes
	_, err := v.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: "data"})
	must(t, err, os.WriteFile(v.Path("data")+"/rows", []byte("1"), 0o600))

	b := object.Binding{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "data", Node: "a", ID: v.Copies()[0].ID}
	must(t, store.PutJSON(t.Context(), w.Store, nil, map[string]any{b.Key(): b}))
	return w
}

// live returns the hosts that have a writable copy.
func (w *world) live(t *testing.T) (hosts string) {
	t.Helper()
	for id, m := range w.movers {
		if c, err := m.cfg.Volumes.Copy("data"); err == nil && c.MovedTo == "" && !m.removed(t.Context(), string(id)) {
			_, err := os.Stat(m.cfg.Volumes.Path("data") + "/rows")
			must(t, err)
			hosts += string(id)
		}
	}
	return hosts
}

// suffer makes a move under a fault, and reports whether the move got as far as that.
func suffer(t *testing.T, f fault) (struck bool) {
	t.Helper()
	w := newWorld(t, f)
	ctx, cancel := context.WithCancel(t.Context())
	w.hangUp = cancel
	defer cancel()

	result := w.movers["a"].VolumeMove(ctx, api.VolumeMoveRequest{Volumes: []string{"data"}, From: "a", To: "b"}, silent{})
	<-time.After(time.Minute)
	if live := w.live(t); len(live) > 1 || result == nil && live != "b" {
		t.Fatalf("live on %q after %v", live, result)
	}

	struck = w.requests.Load() >= f.at
	w.healed.Store(true)
	w.removed.Store(f.fatal)
	for id, m := range w.movers {
		if id == "a" || !f.fatal {
			go m.Run(t.Context())
		}
	}
	<-time.After(time.Minute)

	a := w.movers["a"]
	holds, err := a.holds(t.Context(), true)
	if must(t, err); len(holds)+len(a.cfg.Volumes.Unresolved()) > 0 {
		t.Errorf("left: %v, %v", holds, a.cfg.Volumes.Unresolved())
	}

	bindings, err := object.Bindings(t.Context(), w, true)
	must(t, err)
	want := bindings[0].Node
	if f.fatal && want == "b" {
		want = "" // the replica may have written there, so the old copy must not pass for its data
	}
	if live := w.live(t); live != want {
		t.Errorf("live on %q, bound to %s, after %v", live, bindings[0].Node, result)
	}
	return struck
}

func TestOneCopyWhateverIsLost(t *testing.T) {
	for _, f := range []fault{
		{}, {arrives: true}, {lasts: true}, {arrives: true, lasts: true}, {client: true}, {arrives: true, lasts: true, fatal: true},
	} {
		for struck := true; struck; {
			f.at, struck = f.at+1, false
			t.Run(fmt.Sprintf("%+v", f), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { struck = suffer(t, f) })
			})
		}
	}
}
