package leader

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// world is a cluster whose hosts do at once what they are told.
type world struct {
	t     *testing.T
	store store.Store

	mu      sync.Mutex
	up      map[string]bool
	leads   map[string]bool     // more than one at a time, if a test wants
	held    map[attachment]bool // addresses
	changed []chan struct{}
	edge    string // the network's ID
	noRoom  bool   // for it
}

type closingStore interface {
	store.Store
	Close() error
}

func newWorld(t *testing.T, hosts ...string) *world { return newWorldOn(t, memstore.New(), hosts...) }

func newWorldOn(t *testing.T, s closingStore, hosts ...string) *world {
	w := &world{t: t, store: s, up: map[string]bool{}, leads: map[string]bool{}, held: map[attachment]bool{}}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	t.Cleanup(func() { cancel(); wg.Wait(); _ = s.Close() })

	for _, h := range hosts {
		w.up[h] = true
		changed := make(chan struct{}, 1)
		w.changed = append(w.changed, changed)
		runner := leadership.Runner{Log: slog.New(slog.DiscardHandler), IsLeader: func() bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.leads[h]
		}}
		loop := Loop(Config{
			Log: runner.Log, Store: s, Node: func() string { return h }, Nodes: w.nodes, NodesChanged: changed,
			Addresses: w, Edge: w,
		})
		wg.Go(func() { runner.Run(ctx, loop) })
	}

	wg.Go(func() { w.obey(ctx) })
	return w
}

func (w *world) nodes(context.Context) ([]object.Node, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var out []object.Node
	for id, up := range w.up {
		n := swarm.Node{ID: id, Spec: swarm.NodeSpec{Availability: swarm.NodeAvailabilityActive, Role: swarm.NodeRoleManager}}
		n.Description.Hostname, n.Status.State = id, swarm.NodeStateDown
		if up {
			n.Status.State = swarm.NodeStateReady
		}
		out = append(out, object.NodeOf(n))
	}
	return out, nil
}

// FreeServiceAddresses implements Addresses.
func (w *world) FreeServiceAddresses(_ context.Context, uses func(networkID, serviceID string) bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.held, func(p attachment, _ bool) bool { return !uses(p.networkID, p.serviceID) })
	return nil
}

// set changes which hosts are alive, and notifies the leaders.
func (w *world) set(host string, up bool) {
	w.mu.Lock()
	w.up[host] = up
	w.mu.Unlock()
	for _, c := range w.changed {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

func (w *world) lead(hosts ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.leads)
	for _, h := range hosts {
		w.leads[h] = true
	}
}

// obey makes the state of each task on a live host what is wanted.
func (w *world) obey(ctx context.Context) {
	news, err := w.store.Watch(ctx, object.KeyTask)
	if err != nil {
		w.t.Error(err)
		return
	}

	for range news {
		tasks, err := object.Tasks(ctx, w.store, false)
		if err != nil {
			w.t.Error(err)
		}

		for _, t := range tasks {
			st := object.Status{Node: t.Node, State: swarm.TaskStateRunning, Run: t.Run}
			if !t.Wanted() {
				st.State = swarm.TaskStateShutdown
			}
			w.mu.Lock()
			up := w.up[t.Node]
			w.mu.Unlock()
			if up && object.Rank(st.State) > object.Rank(t.Status.State) {
				// Statuses are read before tasks, so the test may have written one of its own meanwhile.
				w.put(object.KeyStatus+t.ID, st, store.Cond{Key: object.KeyStatus + t.ID, Rev: t.Status.Rev})
			}
		}
	}
}

// put stores v, unless one of the conditions fails.
func (w *world) put(key string, v any, conds ...store.Cond) {
	op, err := object.Put(key, v)
	if err == nil {
		_, err = w.store.Txn(context.Background(), store.Txn{If: conds, Then: []store.Op{op}})
	}
	if err != nil && !errdefs.IsConflict(err) {
		w.t.Error(err)
	}
}

func (w *world) service(replicas uint64) {
	w.put(object.KeyService+"s", object.Service{ID: "s", Version: 1, Spec: swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: "web"}, Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}},
	}})
}

// settle lets the leader's timers fire, and waits until it has nothing left to do.
func (w *world) settle() {
	time.Sleep(time.Minute) //nolint:forbidigo // virtual time
	synctest.Wait()
}

// running wants just these slots to run, on live hosts.
func (w *world) running(slots ...int) {
	w.t.Helper()
	w.settle()
	tasks, err := object.Tasks(context.Background(), w.store, false)
	if err != nil {
		w.t.Fatal(err)
	}

	var have []int
	for _, t := range tasks {
		if t.State() == swarm.TaskStateRunning && t.Wanted() && w.up[t.Node] {
			have = append(have, t.Slot)
		}
	}

	slices.Sort(have)
	if !slices.Equal(have, slots) {
		w.t.Errorf("slots %v run, want %v", have, slots)
	}
}

// Replicas survive the death of their host, and of the leader.
func TestReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b", "c")
		w.lead("a")
		w.service(4)
		w.running(1, 2, 3, 4)
		w.set("b", false)
		w.running(1, 2, 3, 4)

		w.lead("c")
		w.set("a", false)
		w.running(1, 2, 3, 4)
		w.set("a", true)
		w.set("b", true)
		w.running(1, 2, 3, 4)
	})
}

// Two hosts that both think that they lead do not make anything twice: of each decision one is refused.
func TestTwoLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		w.lead("a", "b")
		for n := range uint64(5) {
			w.service(n + 1)
		}
		w.running(1, 2, 3, 4, 5)
		w.service(2)
		w.running(1, 2)
	})
}

// lateServices delays service events by a second.
type lateServices struct{ closingStore }

func (s lateServices) Watch(ctx context.Context, prefix string) (<-chan []store.Event, error) {
	news, err := s.closingStore.Watch(ctx, prefix)
	if err != nil || prefix != object.KeyService {
		return news, err
	}

	late := make(chan []store.Event)
	go func() {
		defer close(late)
		for batch := range news {
			time.Sleep(time.Second) //nolint:forbidigo // virtual time
			select {
			case late <- batch:
			case <-ctx.Done():
			}
		}
	}()
	return late, nil
}

// The tasks of a service that is removed are not replaced, though the leader hears of their end first.
func TestRemovedServiceGetsNoTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorldOn(t, lateServices{memstore.New()}, "a", "b")
		w.lead("a")
		w.service(2)
		w.running(1, 2)
		tasks, err := object.Tasks(t.Context(), w.store, false)
		if err != nil {
			t.Fatal(err)
		}
		news, err := w.store.Watch(t.Context(), object.KeyTask)
		if err != nil {
			t.Fatal(err)
		}
		<-news // what there is

		txn := store.Txn{Then: []store.Op{{Key: object.KeyService + "s", Delete: true}}}
		known := map[string]bool{}
		for _, task := range tasks {
			known[object.KeyTask+task.ID] = true
			task.Desired = swarm.TaskStateRemove
			op, err := object.Put(object.KeyTask+task.ID, task)
			if err != nil {
				t.Fatal(err)
			}
			txn.Then = append(txn.Then, op)
		}

		if _, err := w.store.Txn(t.Context(), txn); err != nil {
			t.Fatal(err)
		}

		w.running()
		for len(known) > 0 {
			for _, ev := range <-news {
				if !known[ev.Pair.Key] {
					t.Errorf("%s was made for a removed service", ev.Pair.Key)
				}
				if ev.Deleted {
					delete(known, ev.Pair.Key)
				}
			}
		}
	})
}

// More tasks than one transaction of the store can hold are written in several.
func TestManyTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		w.lead("a")
		replicas := uint64(600)
		w.put(object.KeyService+"s", object.Service{ID: "s", Version: 1, Spec: swarm.ServiceSpec{
			Annotations: swarm.Annotations{Name: "web"}, Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}},
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1", Env: []string{strings.Repeat("x", 4000)}}},
		}})
		var all []int
		for slot := range int(replicas) {
			all = append(all, slot+1)
		}
		w.running(all...)
	})
}

// Unused keys are deleted from the store.
func TestLeftovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		w.lead("a")
		w.put(object.KeyStatus+"gone", object.Status{Node: "a"})
		w.put(object.KeyStorage+"gone", object.Storage{})
		w.put(object.KeyPorts+"gone", []object.ClosedPort{{}})
		w.service(1)
		w.running(1)
		for _, key := range []string{object.KeyStatus + "gone", object.KeyStorage + "gone", object.KeyPorts + "gone"} {
			if _, there, err := store.Get(t.Context(), w.store, key, false); there || err != nil {
				t.Errorf("%s is still there, %v", key, err)
			}
		}
	})
}

func (w *world) Reassign(context.Context, *object.Task, func(string, string) bool) error { return nil }

func (*world) Keep(context.Context, object.Replica, *object.Task) (map[string][]netip.Addr, error) {
	return nil, nil
}
