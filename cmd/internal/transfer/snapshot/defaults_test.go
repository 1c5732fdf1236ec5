package snapshot

import (
	"context"
	"crypto/rand"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/testing/need"
)

// firstCopyDeadline is what the manual promises.
const firstCopyDeadline = 2 * time.Minute

func (w *world) countFreezes() *atomic.Int64 {
	var freezes atomic.Int64
	w.onFreeze(func() { w.write("a", fmt.Sprint("freeze ", freezes.Add(1))) })
	return &freezes
}

func (w *world) removeDB() {
	_, err := w.Txn(w.t.Context(), store.Txn{Then: []store.Op{{Key: object.KeyService + "db", Delete: true}}})
	must(w.t, err)
}

func TestDefaultCopiesSurviveALostHost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		freezes := w.countFreezes()
		w.pass(firstCopyDelay / 2)
		if status := w.status(); !status.HasDefaultSchedule() || !status.RiskExpected || freezes.Load() != 0 {
			t.Errorf("during a deploy, after %d pauses: %+v", freezes.Load(), status)
		}

		w.pass(firstCopyDeadline - firstCopyDelay/2)
		if status := w.status(); status.Count != 1 || status.Risk != "" || freezes.Load() != 1 {
			t.Errorf("after two minutes and %d pauses: %+v", freezes.Load(), status)
		}

		w.endLeadership()
		w.lead()
		w.pass(2 * time.Hour)
		if freezes.Load() != 3 {
			t.Errorf("%d pauses after two more hours", freezes.Load())
		}

		w.down.Store("a", true)
		must(t, w.restore(api.CopyRef{}, ""))
		w.wantRows("b freeze 3 freeze 3")
	})
}

func TestDataWithoutDefaultCopies(t *testing.T) {
	withLabel := func(key, value string) func(*world) {
		return func(w *world) {
			db := newDB()
			db.Spec.Labels = map[string]string{key: value}
			w.put(object.KeyService+"db", db)
		}
	}
	withMounts := func(change func(*mount.Mount)) func(*world) {
		return func(w *world) {
			db := newDB()
			for i := range db.Mounts() {
				change(&db.Spec.TaskTemplate.ContainerSpec.Mounts[i])
			}
			w.put(object.KeyService+"db", db)
		}
	}

	for name, change := range map[string]func(*world){
		"excluded":   withLabel(api.LabelBackupExclude, "/data,/wal"),
		"a preview":  withLabel(api.LabelTemporary, "true"),
		"disposable": withLabel("io.minictl.volumes", "anywhere"),
		"only read":  withMounts(func(m *mount.Mount) { m.ReadOnly = true }),
		"of the system": withMounts(func(m *mount.Mount) {
			m.VolumeOptions = &mount.VolumeOptions{DriverConfig: &mount.Driver{Options: container.DirectoryOptions("/var/log")}}
		}),
		"removed": (*world).removeDB,
	} {
		inWorld(t, func(t *testing.T, w *world) {
			w.pass(2 * reconcileInterval)
			change(w)
			w.pass(firstCopyDeadline)
			stored, err := object.DefaultSchedules(t.Context(), w.Store, store.ReadLocal)
			if status := w.status(); status.Wanted() || len(stored) > 0 || err != nil {
				t.Errorf("%s: %+v, with the stored schedules %v, %v", name, status, stored, err)
			}
		})
	}
}

func TestDefaultCopiesLackAnExcludedVolumeOfTheReplica(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := newDB()
		db.Spec.Labels = map[string]string{api.LabelBackupExclude: "/wal"}
		w.put(object.KeyService+"db", db)
		w.pass(firstCopyDeadline)
		if copies := w.copies(); len(copies) != 1 || len(copies[0].With) > 0 {
			t.Errorf("got %+v", copies)
		}
	})
}

func TestDefaultCopiesBeginWithASecondManager(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.demoted.Store("b", true)
		w.withoutLeader(func() { w.left.Store("c", true) })
		w.pass(firstCopyDeadline)
		if status := w.status(); status.Wanted() {
			t.Errorf("with one manager: %+v", status)
		}

		w.left.Delete("c")
		w.pass(firstCopyDeadline)
		if hosts := keptOn(w.copies()); hosts != "c" {
			t.Errorf("the copies are on %q", hosts)
		}
	})
}

// node demote warns that such a volume is unprotected, and the status must agree.
func TestDemotionOfTheLastOtherManagerIsARisk(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.pass(firstCopyDeadline)
		w.wantRisk("", false)

		w.withoutLeader(func() {
			w.demoted.Store("b", true)
			w.left.Store("c", true)
			w.wantRisk(api.RiskSameHost, false)

			db := newDB()
			db.Spec.Labels = map[string]string{api.LabelBackupExclude: "/data,/wal"}
			w.put(object.KeyService+"db", db)
			w.wantRisk("", false)
		})
	})
}

func TestScheduleDecidesForAllVolumesOfAReplica(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		freezes := w.countFreezes()
		w.schedule(24*time.Hour, api.CopyOptions{})
		w.pass(time.Hour + firstCopyDeadline)
		if freezes.Load() != 1 {
			t.Errorf("%d pauses", freezes.Load())
		}
	})
}

func TestDefaultCopiesPushOutNoOthers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.keepWriting()
		const kept = api.DefaultCopiesKept + 2
		for range kept {
			must(t, w.copy(api.CopyOptions{Keep: kept}))
		}
		w.pass(time.Hour + firstCopyDeadline)
		if copies := w.copies(); len(copies) != kept+1 || copies[0].Reason != api.CopyDefault {
			t.Errorf("got %+v", copies)
		}
		if status := w.status(); status.Count != kept+1 || status.DefaultCount != 1 {
			t.Errorf("got %+v", status)
		}
	})
}

func TestSlowDataIsCopiedLessOften(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		freezes := w.countFreezes()
		w.pause.Store(int64(2 * api.LongPause))
		w.pass(3 * time.Hour)
		if status := w.status(); freezes.Load() != 1 || status.Schedule.Every != api.RareCopyInterval || status.Trouble() != "" {
			t.Errorf("after %d pauses: %+v", freezes.Load(), status)
		}
	})

	inWorld(t, func(t *testing.T, w *world) {
		freezes := w.countFreezes()
		w.pause.Store(int64(2 * api.DefaultMaxPause))
		w.pass(2 * time.Hour)
		if status := w.status(); freezes.Load() != 2 || status.Failure == "" {
			t.Errorf("after %d pauses in vain: %+v", freezes.Load(), status)
		}
	})

	if got := defaultInterval(object.Snapshot{TotalSize: 2 * api.LargeData}); got != api.RareCopyInterval {
		t.Errorf("large data is copied every %s", got)
	}
}

func TestDefaultCopyYieldsToARemoval(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.captureHangs.Store(true)
		w.pass(firstCopyDeadline)
		if !w.frozen.Load() {
			t.Fatal("no copy is under way")
		}
		w.removeDB()
		must(t, w.volumes("a").Commands.VolumeRemove(t.Context(), "wal", false))
	})
}

func TestDefaultCopiesYieldToDiskSpace(t *testing.T) {
	const short = diskSize / 10
	inWorld(t, func(t *testing.T, w *world) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = w.host("b").KeepRoom(ctx) }()

		w.keepWriting()
		must(t, w.copy(api.CopyOptions{To: "b"}))
		w.pass(2*time.Hour + firstCopyDeadline)
		reasons := func() (all []string) {
			for _, c := range w.copies() {
				all = append(all, c.Host+":"+string(c.Reason))
			}
			return all
		}
		want := func(when string, want ...string) {
			t.Helper()
			if got := reasons(); !slices.Equal(got, want) {
				t.Errorf("%s: got %v, want %v", when, got, want)
			}
		}
		want("with room", "b:default", "b:default", "b:manual")

		w.freeBytes.Store("b", short)
		w.freeBytes.Store("c", short)
		w.pass(2 * yieldInterval)
		want("without room", "b:default", "b:manual")

		w.pass(time.Hour)
		want("when the next is due", "b:default", "b:manual")
		if status := w.status(); status.Failure == "" {
			t.Errorf("no failure: %+v", status)
		}

		w.freeBytes.Store("c", diskSize/2)
		w.pass(10 * time.Minute)
		want("with room on another manager", "c:default", "b:manual")
		if status := w.status(); status.Trouble() != "" {
			t.Errorf("got %+v", status)
		}
	})
}

// shrinkDisk gives a host a disk with a reserve, of which its copies use up the room. It returns the least that was ever free.
func (w *world) shrinkDisk(id string, room int64) (leastFree *atomic.Int64, reserve int64) {
	const size = 100 << 20
	reserve = size / 50
	leastFree = new(atomic.Int64)
	leastFree.Store(size)

	snapshots := w.host(id).snapshots
	snapshots.disk = func() (unix.Statfs_t, error) {
		free := reserve + room
		_ = filepath.WalkDir(snapshots.dir, func(_ string, entry fs.DirEntry, err error) error {
			if err != nil {
				return nil
			}
			if info, err := entry.Info(); err == nil && !entry.IsDir() {
				free -= info.Size()
			}
			return nil
		})
		leastFree.Store(min(leastFree.Load(), free))
		return unix.Statfs_t{Bsize: 1, Blocks: size, Bavail: uint64(max(free, 0))}, nil
	}
	return leastFree, reserve
}

func TestCopyGoesToAManagerWithRoom(t *testing.T) {
	const mib = 1 << 20
	for name, sizes := range map[string][]int{"the first": {8 * mib}, "grown": {mib, 8 * mib}, "rewritten": {4 * mib, 4 * mib}} {
		inWorld(t, func(t *testing.T, w *world) {
			leastFree, reserve := w.shrinkDisk("b", 6*mib)
			for _, size := range sizes {
				data := make([]byte, size)
				_, _ = rand.Read(data)
				must(t, os.WriteFile(w.volumes("a").Storage.Path("data")+"/table", data, 0o600), w.copy(api.CopyOptions{}))
			}

			copies := w.copies()
			if copies[0].Host != "c" || (len(sizes) > 1 && copies[1].Host != "b") {
				t.Errorf("%s: the copies are on %s", name, keptOn(copies))
			}
			if leastFree.Load() < reserve {
				t.Errorf("%s: only %d bytes of the reserve were left", name, leastFree.Load())
			}
			wantError(t, w.copy(api.CopyOptions{To: "b"}), "no space left")
		})
	}
}

func TestDirectoryHasDefaultCopies(t *testing.T) {
	need.Root(t)
	inWorld(t, func(t *testing.T, w *world) {
		dir := t.TempDir() + "/db"
		must(t, os.Mkdir(dir, 0o700), os.WriteFile(dir+"/rows", []byte("1"), 0o600))
		web := newDB()
		web.ID = "web"
		web.Spec.Name = "web"
		web.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{
			{Type: mount.TypeBind, Source: dir, Target: "/data"}, {Type: mount.TypeBind, Source: "/var/log", Target: "/logs"},
		}
		w.put(object.KeyService+"web", web)
		binding := &object.Binding{Replica: object.Replica{Service: "web", Slot: 1}, Volume: dir, Node: "a", Host: "a", Used: true}
		w.put(binding.Key(), binding)

		w.pass(firstCopyDeadline)
		all, err := w.VolumeCopyStatus(t.Context())
		must(t, err)
		if len(all) != 3 || all[2].Volume != api.DirectoryVolumeName("web", dir) || all[2].Count != 1 || all[2].Risk != "" {
			t.Errorf("got %+v", all)
		}
		if paths, err := w.UncopiedPaths(t.Context()); len(paths) > 0 || err != nil {
			t.Errorf("without copies: %v, %v", paths, err)
		}
		w.wantDirectories(dir)

		t.Log("an exclusion also ends the backups")
		w.pass(time.Hour + firstCopyDeadline)
		web.Spec.Labels = map[string]string{api.LabelBackupExclude: "/data"}
		w.put(object.KeyService+"web", web)
		w.wantLeftOut(w.wantDirectories(), all[2].Volume)
	})
}
