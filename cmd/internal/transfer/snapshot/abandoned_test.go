package snapshot

import (
	"crypto/rand"
	"os"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestDefaultCopiesOfAbandonedDataYield(t *testing.T) {
	exclude := func(w *world) {
		db := newDB()
		db.Spec.Labels = map[string]string{api.LabelBackupExclude: "/data,/wal"}
		w.put(object.KeyService+"db", db)
	}
	remove := func(w *world) {
		w.removeDB()
		for _, name := range []string{"data", "wal"} {
			must(w.t, w.volumes("a").Commands.VolumeRemove(w.t.Context(), name, false))
		}
	}
	for name, c := range map[string]struct {
		change func(*world)
		stays  bool
	}{
		"in use":   {func(*world) {}, true},
		"excluded": {exclude, false},
		"removed":  {remove, false},
		"down":     {func(w *world) { w.down.Store("a", true); w.removeDB() }, true},
		"lost":     {func(w *world) { w.left.Store("a", true); w.removeDB() }, true},
	} {
		inWorld(t, func(t *testing.T, w *world) {
			w.pass(firstCopyDeadline)
			c.change(w)
			w.pass(abandonedInterval + quietInterval)
			if len(w.host("b").snapshots.list("data")) != 1 {
				t.Errorf("%s: no copy although there is room", name)
			}

			w.freeBytes.Store("b", diskSize/10)
			w.pass(abandonedInterval + quietInterval)
			if stays := len(w.host("b").snapshots.list("data")) > 0; stays != c.stays {
				t.Errorf("%s: the copy stays: %t", name, stays)
			}
		})
	}
}

func TestAbandonedDataYieldsToLiveData(t *testing.T) {
	const mib = 1 << 20
	for liveSize, fits := range map[int]bool{4 * mib: true, 9 * mib: false} {
		inWorld(t, func(t *testing.T, w *world) {
			fill := func(name string, size int) {
				data := make([]byte, size)
				_, _ = rand.Read(data)
				must(t, os.WriteFile(w.volumes("a").Storage.Path(name)+"/table", data, 0o600))
			}
			w.withoutLeader(func() {
				w.shrinkDisk("b", 22*mib) // 7 MiB above the margin
				w.freeBytes.Store("c", diskSize/10)
			})
			fill("data", 4*mib)
			w.pass(firstCopyDeadline)
			if status := w.status(); status.Count != 1 {
				t.Fatalf("before the removal: %+v", status)
			}

			w.removeDB()
			live := newDB()
			live.ID, live.Spec.Name = "live", "live"
			live.Spec.TaskTemplate.ContainerSpec.Mounts[0].Source = "rows"
			w.put(object.KeyService+"live", live)
			w.bind("live", "a", w.create("a", "rows"))
			fill("rows", liveSize)
			w.pass(6 * time.Minute)

			stored := w.host("b").snapshots
			if isCopied, stays := len(stored.list("rows")) > 0, len(stored.list("data")) > 0; isCopied != fits || stays == fits {
				t.Errorf("%d bytes are copied: %t; the abandoned copy stays: %t", liveSize, isCopied, stays)
			}
		})
	}
}
