package spare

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

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// world has the hosts a to e, and one service that may not run on e. Its fields list hosts by their letters.
type world struct {
	sync.Mutex
	have, down, full string
	counts           int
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
			all = append(all, swarm.Node{ID: id, Status: swarm.NodeStatus{State: swarm.NodeStateReady}})
		}
	}
	return all, nil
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
		st, w := memstore.New(), &world{}
		op, err := object.Put(object.KeyService+"web", object.Service{Spec: swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: "shop:1@sha256:1"}, Placement: &swarm.Placement{Constraints: []string{"node.id!=e"}},
		}}})
		if err == nil {
			_, err = st.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
		}
		if err != nil {
			t.Fatal(err)
		}

		for id := range strings.SplitSeq("abcde", "") {
			c := &Copier{Log: slog.New(slog.DiscardHandler), Store: st, Node: func() string { return id }, Nodes: w.nodes, Images: host{w, id}}
			go c.Run(t.Context())
		}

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
