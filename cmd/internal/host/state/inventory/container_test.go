package inventory_test

import (
	"encoding/json"
	"sync"
	"testing"

	bolt "go.etcd.io/bbolt"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

func TestStatusOnDiskIsTheLast(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	ctr := h.AddContainer(t, "busy")
	other, err := h.State.Begin(true)
	if err != nil {
		t.Fatal(err)
	}

	var wg sync.WaitGroup
	wg.Go(func() { ctr.Update(func(s *state.Status) { s.RestartCount = 1 }) })
	hosttest.Eventually(t, "the first is about to write", func() bool { return ctr.Status().RestartCount == 1 })

	ctr.Edit(func(s *state.Status) { s.RestartCount = 2 })

	if err := other.Rollback(); err != nil {
		t.Fatal(err)
	}
	wg.Wait()

	err = h.State.View(func(tx *bolt.Tx) error {
		var r state.Container
		if err := json.Unmarshal(tx.Bucket([]byte("containers")).Get([]byte(ctr.ID)), &r); err != nil {
			return err
		}
		if r.Status.RestartCount != 2 {
			t.Errorf("%d on disk, 2 in memory", r.Status.RestartCount)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
