package inuse

import (
	"context"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// onlyManager is a cluster of one.
type onlyManager struct{ alone }

func (onlyManager) Self() cluster.Node { return cluster.Node{ID: "m", Name: "host1"} }

func TestCheckUnbound(t *testing.T) {
	scaled := func(replicas uint64) swarm.ServiceSpec {
		s := spec("db", "postgres", "data")
		s.Mode.Replicated.Replicas = &replicas
		return s
	}
	job := spec("db", "postgres", "data")
	job.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
	first := volume.Instance{Name: "data", ID: "first"}
	second := volume.Instance{Name: "data", ID: "second"}

	for name, tt := range map[string]struct {
		self     Cluster
		service  swarm.ServiceSpec
		instance volume.Instance
		isBound  bool
	}{
		"running":               {onlyManager{}, scaled(1), first, true},
		"stopped":               {onlyManager{}, scaled(0), second, true},
		"job":                   {onlyManager{}, job, first, true},
		"just restored":         {onlyManager{}, scaled(1), volume.Instance{Name: "data", ID: volume.NextGeneration("first")}, true},
		"outline on a worker":   {alone{}, spec("db", ""), first, true},
		"scaled away":           {onlyManager{}, scaled(1), second, false},
		"no longer mounted":     {onlyManager{}, spec("db", "postgres"), first, false},
		"service removed":       {onlyManager{}, spec("other", "postgres", "data"), first, false},
		"removed, on a worker":  {alone{}, spec("other", ""), first, false},
		"another of that name":  {onlyManager{}, scaled(1), volume.Instance{Name: "data", ID: "third"}, false},
		"left behind by a move": {onlyManager{}, scaled(1), volume.Instance{Name: "data", ID: "first", MovedTo: "host2"}, false},
	} {
		service := object.Service{ID: "s"}
		service.SetSpec(tt.service)
		records := map[string]any{object.KeyService + "s": service}
		for i, id := range []string{"first", "second"} {
			binding := object.Binding{Replica: object.Replica{Service: "db", Slot: i + 1}, Volume: "data", Node: id, ID: id}
			records[binding.Key()] = binding
		}
		st := memstore.New()
		if err := store.PutJSON(t.Context(), st, nil, records); err != nil {
			t.Fatal(err)
		}

		for _, hasLeader := range []bool{true, false} {
			c := Checker{
				Store: st, Cluster: tt.self, HasLeader: func() bool { return hasLeader }, Explain: func(_ string, err error) error { return err },
				Node: func(_ context.Context, id string) (swarm.Node, error) { return swarm.Node{ID: id}, nil },
			}
			err := c.CheckUnbound(t.Context(), tt.instance)
			isRefused := errdefs.IsConflict(err) && strings.HasSuffix(err.Error(), "\n    minictl service rm db")
			if isRefused != tt.isBound || (err != nil && !isRefused) {
				t.Errorf("%s, with a leader %t: %v", name, hasLeader, err)
			}
		}
	}
}
