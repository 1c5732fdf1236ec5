package prefetch

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// world has the hosts a to e, and one service. Its fields list hosts by their letters.
type world struct {
	sync.Mutex
	have, down, full, workers, arm string
	counts                         int
	released                       bool
}

type host struct {
	*world
	id string
}

func (w *world) nodes(context.Context) (all []swarm.Node, _ error) {
	w.Lock()
	defer w.Unlock()
	for id := range strings.SplitSeq("abcde", "") {
		if !strings.Contains(w.down, id) {
			n := swarm.Node{ID: id, Status: swarm.NodeStatus{State: swarm.NodeStateReady}}
			if strings.Contains(w.workers, id) {
				n.Spec.Role = swarm.NodeRoleWorker
			}
			if strings.Contains(w.arm, id) {
				n.Description.Platform.Architecture = "aarch64"
			}
			all = append(all, n)
		}
	}
	return all, nil
}

func (w *world) members() (all []cluster.Member) {
	w.Lock()
	defer w.Unlock()

	for id := range strings.SplitSeq("abcde", "") {
		m := cluster.Member{Node: cluster.Node{ID: cluster.NodeID(id)}, State: map[bool]cluster.State{true: cluster.Up}[!strings.Contains(w.down, id)]}
		if strings.Contains(w.workers, id) {
			m.Role = cluster.Worker
		}
		all = append(all, m)
	}
	return all
}

// start runs the hosts' Copiers, for a service with one constraint. It has a task on each of runs.
func (w *world) start(t *testing.T, constraint, runs string) {
	t.Helper()
	st, spec := memstore.New(), specOf("shop:1@sha256:1")
	spec.Placement = &swarm.Placement{Constraints: []string{constraint}}

	if w.released { // only a rollback would run the image
		release := &object.Release{Stack: "shop", Number: 1}
		release.Services = []api.ReleaseService{{Spec: swarm.ServiceSpec{TaskTemplate: spec}}}
		release.Images = []api.ReleaseImage{{Ref: imageOf(spec), Built: time.Now()}}

		op, err := object.Pack(object.ReleaseKey("shop", 1), release)
		if err == nil {
			_, err = st.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
		}
		if spec = specOf(""); err != nil {
			t.Fatal(err)
		}
	}

	values := map[string]any{object.KeyService + "web": object.Service{Spec: swarm.ServiceSpec{TaskTemplate: spec}}}
	for id := range strings.SplitSeq(runs, "") {
		values[object.KeyTask+id] = object.Task{ID: id, Node: id, Spec: spec, Desired: swarm.TaskStateRunning}
	}
	if err := store.PutJSON(t.Context(), st, nil, values); err != nil {
		t.Fatal(err)
	}

	for id := range strings.SplitSeq("abcde", "") {
		c := &Copier{
			Log: slog.New(slog.DiscardHandler), Store: st, Node: func() string { return id }, Nodes: w.nodes, Members: w.members, Images: host{w, id},
		}
		go c.Run(t.Context())
	}
}

func specOf(image string) swarm.TaskSpec {
	return swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: image}}
}

func (w *world) Holders(context.Context, string) []string {
	w.Lock()
	defer w.Unlock()
	w.counts++
	return slices.DeleteFunc(strings.Split(w.have, ""), func(id string) bool { return strings.Contains(w.down, id) })
}

func (h host) PullFromMembers(context.Context, string, api.Progress) (bool, error) {
	<-time.After(time.Second)
	h.Lock()
	defer h.Unlock()
	if strings.Contains(h.full, h.id) {
		return false, errors.New("no space left")
	}
	h.have += h.id
	return true, nil
}

func (host) ImagePull(context.Context, string, string, string, api.Progress) error {
	return errors.New("no registry")
}

func TestCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{}
		w.start(t, "node.id!=e", "")

		w.Lock()
		defer w.Unlock()
		after := func(what string, d time.Duration, want int) {
			t.Helper()
			w.Unlock()
			<-time.After(d)
			w.Lock()
			if len(w.have) != want {
				t.Fatalf("%s: the image is on %q, want %d hosts", what, w.have, want)
			}
		}

		after("the first pull is slow", 5*turnTime, 0)
		w.have = "a"
		after("one host has it", 5*turnTime, 2)

		w.counts = 0
		after("nothing happens", recountEvery, 2)
		if w.counts > 4 {
			t.Errorf("4 idle hosts counted %d times", w.counts)
		}

		w.have, w.full = "a", w.have[1:]
		after("the copy is removed, and its host is full", 2*recountEvery, 2)

		w.down, w.full = "a", ""
		after("a holder dies", 3*lookEvery, 3)

		w.have, w.down = "e", ""
		after("its holder cannot run it", 3*lookEvery, 3)
	})
}

func TestKeptReleaseGetsACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{have: "a", released: true}
		w.start(t, "node.id!=e", "")
		<-time.After(turnTime)

		w.Lock()
		defer w.Unlock()
		if len(w.have) != copies {
			t.Errorf("the image is on %q", w.have)
		}
	})
}

func TestUploadThatAReleaseDoesNotListIsWanted(t *testing.T) {
	spec := specOf("nginx")
	spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeImage, Source: "www:upload@sha256:1"}}
	release := &object.Release{Stack: "shop", Number: 1}
	release.Services = []api.ReleaseService{{Spec: swarm.ServiceSpec{TaskTemplate: spec}}}

	c := &Copier{Store: memstore.New()}
	op, err := object.Pack(object.ReleaseKey("shop", 1), release)
	if err == nil {
		_, err = c.Store.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
	}
	if err != nil {
		t.Fatal(err)
	}

	if services, err := c.wanted(t.Context()); err != nil || len(services) != 1 {
		t.Errorf("the images of %d services are wanted: %v", len(services), err)
	}
}

// d and e have another processor, and so can neither give nor use what the others have.
func TestEachProcessorHasItsOwnCopies(t *testing.T) {
	for _, c := range []struct{ have, want string }{{"d", "de"}, {"ad", "abde"}} {
		synctest.Test(t, func(t *testing.T) {
			w := &world{have: c.have, arm: "de", released: true}
			w.start(t, "node.id!=c", "")
			<-time.After(5 * turnTime)

			w.Lock()
			defer w.Unlock()
			if got := string(slices.Sorted(slices.Values([]byte(w.have)))); got != c.want {
				t.Errorf("from %q the image has spread to %q, want %q", c.have, got, c.want)
			}
		})
	}
}

// The managers are a and b.
func TestManagersKeepCopiesForWorkers(t *testing.T) {
	for name, c := range map[string]struct{ constraint, runs, have, arm, full, down, want string }{
		"an eligible manager goes first":  {constraint: "node.id!=a", runs: "c", have: "c", want: "bc"},
		"its disk is full":                {constraint: "node.id!=a", runs: "c", have: "c", full: "b", want: "ac"},
		"a stand-in of the same platform": {constraint: "node.role==worker", runs: "c", have: "c", arm: "a", want: "bc"},
		"the other one":                   {constraint: "node.role==worker", runs: "c", have: "c", arm: "b", want: "ac"},
		"a stand-in has it":               {constraint: "node.role==worker", runs: "c", have: "ac", want: "ac"},
		"two workers run it":              {constraint: "node.role==worker", runs: "cd", have: "cd", want: "cd"},
		"one of them is down":             {constraint: "node.role==worker", runs: "cd", have: "cd", down: "d", arm: "b", want: "acd"},
		"an idle worker serves no others": {constraint: "node.role==worker", runs: "c", have: "cd", arm: "b", want: "acd"},
		"no worker could need it":         {constraint: "node.id==a", runs: "a", have: "a", want: "a"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &world{workers: "cde", have: c.have, arm: c.arm, full: c.full, down: c.down}
				w.start(t, c.constraint, c.runs)
				<-time.After(4 * turnTime)

				w.Lock()
				defer w.Unlock()
				if got := string(slices.Sorted(slices.Values([]byte(w.have)))); got != c.want {
					t.Errorf("the image is on %q, want %q", got, c.want)
				}
			})
		})
	}
}

// A worker's outline of a service has no image while its task is of an older version.
func TestImagesOfAWorkersTasks(t *testing.T) {
	st := memstore.New()
	err := store.PutJSON(t.Context(), st, nil, map[string]any{
		object.KeyService + "web":  object.Service{},
		object.KeyTask + "old":     object.Task{ID: "old", Name: "web", Node: "c", Spec: specOf("shop:1")},
		object.KeyTask + "ended":   object.Task{ID: "ended", Node: "c", Spec: specOf("shop:0")},
		object.KeyStatus + "ended": object.Status{Node: "c", State: swarm.TaskStateFailed},
		object.KeyTask + "other":   object.Task{ID: "other", Node: "d", Spec: specOf("shop:2")},
	})
	if err != nil {
		t.Fatal(err)
	}

	if got, err := Assigned(t.Context(), st, "c", false); err != nil || !slices.Equal(got, []string{"shop:1"}) {
		t.Errorf("assigned: %v, %v", got, err)
	}
}
