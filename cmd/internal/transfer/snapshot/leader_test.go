package snapshot

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// uncancellableStore serves requests whose context has ended, so that a write after the end of leadership would show.
type uncancellableStore struct{ store.Store }

func (s uncancellableStore) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	return s.Store.Range(context.WithoutCancel(ctx), prefix, fresh)
}

func (s uncancellableStore) Txn(ctx context.Context, txn store.Txn) (store.Revision, error) {
	return s.Store.Txn(context.WithoutCancel(ctx), txn)
}

func TestEndOfLeadershipCancelsAScheduledSnapshot(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.captureHangs.Store(true)
		must(t, w.VolumeSchedule(t.Context(), api.CopySchedule{Volume: "data", Every: time.Hour}))
		w.pass(2 * reconcileInterval)
		if !w.frozen.Load() {
			t.Fatal("the writers were not frozen")
		}

		w.endLeadership()
		synctest.Wait()
		if w.frozen.Load() {
			t.Error("the writers are still frozen")
		}
		if status := w.status(); status.Failure != "" || len(w.copies()) > 0 {
			t.Errorf("after the cancellation: %+v, with the snapshots %v", status, w.copies())
		}

		w.captureHangs.Store(false)
		nextTerm, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		must(t, w.Lead(nextTerm))
		if status := w.status(); status.Failure != "" || status.Count != 1 {
			t.Errorf("under the next leader: %+v", status)
		}
	})
}
