package object

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

func TestServiceCache(t *testing.T) {
	t.Parallel()
	var cache ServiceCache
	write := func(s store.Store, id, name string) []*Service {
		t.Helper()
		v := &Service{}
		v.ID, v.Spec.Name = id, name
		op, err := Put(KeyService+id, v)
		if err == nil {
			_, err = s.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
		}
		if err != nil {
			t.Fatal(err)
		}

		all, err := cache.Services(t.Context(), s, false)
		if err != nil {
			t.Fatal(err)
		}
		return all
	}

	s := memstore.New()
	web := write(s, "a", "web")[0]
	if all := write(s, "b", "db"); len(all) != 2 || all[0] != web {
		t.Errorf("an unchanged service was decoded again: %v", all)
	}
	if got := write(memstore.New(), "a", "other"); len(got) != 1 || got[0].Spec.Name != "other" {
		t.Errorf("the same revision of another store is %v", got)
	}
}

func TestTaskCache(t *testing.T) {
	t.Parallel()
	var cache TaskCache
	s := memstore.New()
	write := func(key string, v any) *Task {
		t.Helper()
		op, err := Put(key, v)
		if err == nil {
			_, err = s.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
		}
		all, readErr := cache.Tasks(t.Context(), s, false)
		if err != nil || readErr != nil {
			t.Fatal(err, readErr)
		}
		return all[0]
	}

	before := write(KeyTask+"t", Task{ID: "t", Node: "n", Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{}}})
	after := write(KeyStatus+"t", Status{Node: "n", PID: 7})
	if after.Spec.ContainerSpec != before.Spec.ContainerSpec {
		t.Error("an unchanged task was decoded again")
	}
	if before.Status.PID != 0 || after.Status.PID != 7 {
		t.Errorf("the PIDs are %d and %d, want 0 and 7", before.Status.PID, after.Status.PID)
	}
}
