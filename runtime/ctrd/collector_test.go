package ctrd

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

// TestCreateBesideCollections checks that a collection neither blocks a transaction for good, nor takes a layer that it has
// just made.
func TestCreateBesideCollections(t *testing.T) {
	h := newHost(t)
	r := h.start(t)
	img := busybox(t, r)

	ctx, stop := context.WithCancel(t.Context())
	var collections, users sync.WaitGroup
	collections.Go(func() {
		for wait.Sleep(ctx, time.Millisecond) {
			if _, err := r.server.gc.ScheduleAndWait(ctx); err != nil {
				t.Error(err)
			}
		}
	})

	first := newID() // unpacks the image
	if err := r.Create(ctx, first, img, nil); err != nil {
		t.Error(err)
	}
	for range 3 {
		users.Go(func() {
			for range 30 {
				id := newID()
				if err := r.Create(ctx, id, img, nil); err != nil {
					t.Error(err)
				}
				if mounts, err := r.snapshotterOf(ctx, id).Mounts(r.ctx(ctx), id); err != nil || !exists(upperDir(mounts)) {
					t.Errorf("the new layer is %v: %v", mounts, err)
				}
				if err := r.Remove(ctx, id); err != nil {
					t.Error(err)
				}
			}
		})
	}
	users.Wait()
	stop()
	collections.Wait()

	if err := r.Remove(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	eventually(t, "only the image's layer is left", func() bool {
		left, _ := os.ReadDir(filepath.Join(r.cfg.Root, layersOverlay, "snapshots"))
		return len(left) == 1
	})
}
