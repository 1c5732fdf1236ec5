package move

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// world is the hosts a, b and c and their store. A fault strikes at one of the requests between them.
type world struct {
	*memstore.Store
	movers  map[cluster.NodeID]*Mover
	workers string // their IDs
	stalls  bool   // the target hangs in the last pass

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

func (h host) Send(ctx context.Context, to cluster.NodeID, r rpc.Request) (stream io.ReadCloser, err error) {
	w := h.world

	if holds, _ := w.movers["c"].loadHolds(ctx, true); w.stalls && len(holds) > 0 && r.Name == callFetch.Name {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	handler, err := w.movers[to].Handlers().Find(r.Name)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(rpc.From(ctx, h.id, new(h.Self()), netip.Addr{}))
	context.AfterFunc(ctx, cancel)

	err = w.request(func() (err error) {
		if stream, err = handler.Serve(ctx, r.Body); err == nil {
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

func (w *world) ServiceNodes(context.Context) ([]object.Node, error) {
	return []object.Node{{Node: node("a")}, {Node: node("b")}, {Node: node("c")}}, nil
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

func (h host) Self() cluster.Node {
	n := cluster.Node{ID: h.id, Name: string(h.id)}
	if strings.Contains(h.workers, n.Name) {
		n.Role = cluster.Worker
	}
	return n
}

func (w *world) Members() (all []cluster.Member) {
	for id := range w.movers {
		all = append(all, cluster.Member{Node: host{w, id}.Self()})
	}
	return all
}

// Range gives a worker only its share.
func (h host) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	if !h.Self().IsWorker() {
		return h.Store.Range(ctx, prefix, fresh)
	}

	all, rev, err := h.Store.Range(ctx, "", fresh)
	share := control.Kinds(nil).Policy().NewView(h.id, nil).ReadablePairs(all)
	return slices.DeleteFunc(share, func(p store.Pair) bool { return !strings.HasPrefix(p.Key, prefix) }), rev, err
}

// Txn keeps a worker to its rights.
func (h host) Txn(ctx context.Context, t store.Txn) (store.Revision, error) {
	get := func(key string) ([]byte, bool) {
		p, exists, _ := store.Get(ctx, h.Store, key, true)
		return p.Value, exists
	}
	if err := control.Kinds(nil).Policy().Check(&authz.Request{Caller: h.Self(), Get: get}, t); err != nil {
		return 0, err
	}
	return h.world.Txn(ctx, t)
}

// report plays the agents, which report their hosts' volumes.
func (w *world) report(ctx context.Context) {
	_ = transfer.Poll(ctx, time.Second, func() (bool, error) {
		reports := map[string]any{}
		for id, m := range w.movers {
			reports[object.KeyStorage+string(id)] = object.Storage{Instances: m.cfg.Volumes.Inventory.Instances()}
		}
		return false, store.PutJSON(ctx, w.Store, nil, reports)
	})
}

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
func newWorld(t *testing.T, workers string, f fault) *world {
	t.Helper()
	w := &world{Store: memstore.New(), movers: map[cluster.NodeID]*Mover{}, workers: workers, fault: f}
	for _, id := range []cluster.NodeID{"a", "b", "c"} {
		db, err := state.Open(t.TempDir() + "/state.db")
		must(t, err)
		t.Cleanup(func() { _ = db.Close() })

		log := slog.New(slog.DiscardHandler)
		w.movers[id] = New(Config{
			Log: log, Cluster: host{w, id}, Store: host{w, id}, Peers: host{w, id}, Nodes: w, Containers: w,
			Fetch:   func(context.Context, string, string) error { return nil },
			Explain: func(_ string, err error) error { return err },
			Volumes: volumes.New(volumes.Config{Log: log, Events: eventlog.New(), State: db, Dir: t.TempDir()}),
		})
	}

	v := w.movers["a"].cfg.Volumes
	_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: "data"})
	must(t, err, os.WriteFile(v.Storage.Path("data")+"/rows", []byte("1"), 0o600))

	b := object.Binding{
		Replica: object.Replica{Service: "db", Slot: 1},
		Volume:  "data",
		Node:    "a",
		ID:      v.Inventory.Instances()[0].ID,
	}
	must(t, store.PutJSON(t.Context(), w.Store, nil, map[string]any{b.Key(): b}))
	go w.report(t.Context())
	return w
}

// live returns the hosts that have a writable copy.
func (w *world) live(t *testing.T) (hosts string) {
	t.Helper()
	for id, m := range w.movers {
		if c, err := m.cfg.Volumes.Inventory.Instance("data"); err == nil && c.MovedTo == "" &&
			!m.hasLeftCluster(t.Context(), string(id)) {
			_, err := os.Stat(m.cfg.Volumes.Storage.Path("data") + "/rows")
			must(t, err)
			hosts += string(id)
		}
	}
	return hosts
}

// suffer makes a move under a fault, and reports whether the move got as far as that.
func suffer(t *testing.T, workers string, f fault) (struck bool) {
	t.Helper()
	w := newWorld(t, workers, f)
	ctx, cancel := context.WithCancel(t.Context())
	w.hangUp = cancel
	defer cancel()

	result := w.movers["c"].VolumeMove(ctx, api.VolumeMoveRequest{Volumes: []string{"data"}, From: "a", To: "b"}, silent{})
	<-time.After(time.Minute)
	if live := w.live(t); len(live) > 1 || result == nil && live != "b" {
		t.Fatalf("live on %q after %v", live, result)
	}

	if struck = w.requests.Load() >= f.at; !struck {
		must(t, result)
	}
	w.healed.Store(true)
	w.removed.Store(f.fatal)
	for id, m := range w.movers {
		if id != "b" || !f.fatal {
			go m.Run(t.Context())
		}
	}
	<-time.After(time.Minute)

	a := w.movers["a"]
	holds, err := w.movers["c"].loadHolds(t.Context(), true)
	if must(t, err); len(holds)+len(a.cfg.Volumes.Departures.Unresolved()) > 0 {
		t.Errorf("left: %v, %v", holds, a.cfg.Volumes.Departures.Unresolved())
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

	own, _ := a.cfg.Volumes.Inventory.Instance("data")
	if twin, err := w.movers["b"].cfg.Volumes.Inventory.Instance("data"); err == nil && own.MovedTo == "" &&
		own.ID == twin.ID {
		t.Errorf("if b joins again, its copy passes for the data: %+v", twin)
	}
	return struck
}

func TestOneCopyWhateverIsLost(t *testing.T) {
	all := []fault{
		{arrives: true, lasts: true}, {}, {arrives: true}, {lasts: true}, {client: true}, {arrives: true, lasts: true, fatal: true},
	}

	for workers, faults := range map[string][]fault{"": all, "ab": all, "a": all[:1], "b": all[:1]} {
		for _, f := range faults {
			for struck := true; struck; {
				f.at, struck = f.at+1, false
				t.Run(fmt.Sprintf("workers:%s %+v", workers, f), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { struck = suffer(t, workers, f) })
				})
			}
		}
	}
}
