package inuse

import (
	"context"
	"runtime"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/volume"
)

// alone is a worker that sees no manager.
type alone struct{}

func (alone) Self() cluster.Node        { return cluster.Node{ID: "w", Role: cluster.Worker} }
func (alone) Members() []cluster.Member { return nil }

func TestWorkerWithoutAnAnswer(t *testing.T) {
	st := memstore.New()
	task := object.Task{ID: "t", Node: "w", Spec: spec("web", "web:1").TaskTemplate}
	if err := store.PutJSON(t.Context(), st, nil, map[string]any{object.KeyTask + "t": task}); err != nil {
		t.Fatal(err)
	}

	for _, led := range []bool{false, true} {
		a := Checker{
			Store: st, Cluster: alone{}, HasLeader: func() bool { return led }, Explain: func(_ string, err error) error { return err },
			Node: func(context.Context, string) (swarm.Node, error) { return swarm.Node{ID: "w"}, nil },
		}

		for tag, want := range map[string]bool{"web:1": true, "web:0": false} {
			if got, err := a.Image(t.Context(), image.Image{RepoTags: []string{tag}}); got != want || err != nil {
				t.Errorf("%s is needed: %t, %v", tag, got, err)
			}
		}
		if _, err := a.Successor(t.Context(), volume.Instance{Name: "data"}); err == nil {
			t.Error("it is sure that its volume is the one in use")
		}
	}
}

// A prune checks each volume and image, and would otherwise unpack all releases for each.
func TestChecksShareDecodedReleases(t *testing.T) {
	c := Checker{Store: memstore.New()}
	inUse := c.sharedCache()
	defer runtime.KeepAlive(inUse)

	deploy := func(number int) []*object.Release {
		t.Helper()
		op, err := object.Pack(object.ReleaseKey("shop", number), &object.Release{Stack: "shop", Number: number})
		if err == nil {
			_, err = c.Store.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
		}
		s, loadErr := c.sharedCache().loadState(t.Context(), c.Store, true)
		if err != nil || loadErr != nil {
			t.Fatal(err, loadErr)
		}
		return s.releases
	}

	first := deploy(1)[0]
	if all := deploy(2); len(all) != 2 || all[0] != first || all[1].Number != 2 {
		t.Errorf("the releases are %v, want %p again and the second", all, first)
	}
}
