package inuse

import (
	"context"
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
