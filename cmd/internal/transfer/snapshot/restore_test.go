package snapshot

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/await"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/object/objecttest"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/testing/disk"
)

func TestFullBackupHost(t *testing.T) {
	small := t.TempDir()
	disk.Small(t, small, "size=1m")

	inWorld(t, func(t *testing.T, w *world) {
		w.host("b").snapshots.dir = small
		rows := func(digit int) string { return strings.Repeat(strconv.Itoa(digit), 100<<10) }
		for i := range 4 {
			w.write("a", rows(i))
			must(t, w.copy(api.CopyOptions{To: "b", Keep: 8}))
		}
		w.write("a", rows(4))
		wantError(t, w.copy(api.CopyOptions{To: "b", Keep: 8}), "no space")

		must(t, w.restore(api.CopyRef{}, ""))
		replaced := w.copies()[0]
		saved, err := w.export(api.CopyRef{ID: replaced.ID})
		if err != nil || saved["rows"] != rows(4) || !strings.HasSuffix(w.rows(), rows(3)) {
			t.Errorf("the restored or the saved rows are wrong: %+v, %v", replaced, err)
		}

		w.write("a", rows(5))
		must(t, w.copy(api.CopyOptions{To: "b", Keep: 2}))
	})
}

func TestReaderDoesNotTieVolumesTogether(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := newDB()
		db.Spec.TaskTemplate.ContainerSpec.Mounts[1].ReadOnly = true
		w.put(object.KeyService+"db", db)
		must(t, w.copy(api.CopyOptions{}), w.VolumeCopy(t.Context(), api.VolumeCopyRequest{Volume: "wal"}, discardProgress{}))
		if all := w.copies(); len(all) != 1 || len(all[0].With) > 0 {
			t.Errorf("the copies of data: %+v", all)
		}
	})
}

func TestRestoreOfOneVolume(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{}))
		w.write("a", "2")
		must(t, w.restore(api.CopyRef{Only: true}, ""))
		w.wantRows("a 1 2")
	})
}

func TestRestoreSparesANamesakeOfAnotherVolumeInTheCopy(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("w"), w.volumes("a").Commands.VolumeRemove(t.Context(), "wal", false))
		w.bind("site", "a", w.create("a", "wal"))
		must(t, w.copy(api.CopyOptions{To: "b"}))
		wantError(t, w.restore(api.CopyRef{}, "a"), "it has another volume named wal")

		// The same holds once the volume is back on that host.
		must(t, w.restore(api.CopyRef{Only: true}, "a"))
		wantError(t, w.restore(api.CopyRef{}, ""), "a has another volume named wal")
	})
}

func TestDamagedBlock(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		log := w.volumes("a").Storage.Path("data") + "/log"
		must(t, os.WriteFile(log, []byte("log"), 0o600))
		w.schedule(24*time.Hour, api.CopyOptions{})
		first := api.CopyRef{ID: w.copies()[0].ID}
		damageLog := func() {
			packs, err := filepath.Glob(w.host("b").cfg.Dir + "/data@*/1.pack")
			must(t, err, os.WriteFile(packs[0], []byte("bad1"), 0o600))
		}

		// The volume still has the block, so the copy that the damage starts repairs it.
		damageLog()
		wantError(t, w.restore(first, ""), "the copy is damaged")
		w.pass(10 * time.Second)
		if files, err := w.export(first); files["log"] != "log" || w.status().DamagedCount > 0 {
			t.Fatalf("after the repair: %v, %v, %+v", files, err, w.status())
		}

		must(t, os.Remove(log))
		damageLog()
		_, err := w.export(first)
		wantError(t, err, "--force")
		w.pass(time.Second)
		if all := w.copies(); w.status().DamagedCount != 1 || !slices.Equal(all[len(all)-1].Damaged, []string{"./log"}) {
			t.Errorf("the damage is not shown: %+v", all)
		}

		first.SkipDamaged = true
		files, err := w.export(first)
		if _, hasLog := files["log"]; hasLog || files["rows"] != "1" {
			t.Errorf("without the damaged file: %v, %v", files, err)
		}
	})
}

// setTask stores a task of db.1 on the volume that the host a has now.
func (w *world) setTask(id string, state swarm.TaskState) {
	data, _ := w.volumes("a").Inventory.Instance("data")
	w.put(object.KeyTask+id, object.Task{
		ID: id, Name: "db", Slot: 1, Node: "a", Desired: swarm.TaskStateRunning, Volumes: map[string]string{"data": data.ID},
	})
	w.put(object.KeyStatus+id, objecttest.WithEnd(object.Status{Node: "a", State: state, Err: "exit 1"}))
}

func TestReplicaCrashesOnTheRestoredData(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{}))
		w.setTask("0", swarm.TaskStatePending)

		result := make(chan error)
		go func() { result <- w.restore(api.CopyRef{}, "") }()
		for _, id := range []string{"0", "1", "2"} {
			w.pass(time.Second)
			w.setTask(id, swarm.TaskStateRunning)
			w.pass(time.Second)
			w.setTask(id, swarm.TaskStateFailed)
		}
		wantError(t, <-result, "db.1 keeps failing on that data (exit 1)")
	})
}

// printedProgress keeps the text that a command prints.
type printedProgress struct {
	discardProgress
	strings.Builder
}

func (p *printedProgress) Stream(text string) { p.WriteString(text) }

func TestRestoreSaysThatAReplicaRunsOnlyIfThatIsKnown(t *testing.T) {
	var unavailable await.Source = func(context.Context, api.VerdictRequest) (api.VerdictResponse, error) {
		return api.VerdictResponse{}, errdefs.ErrUnavailable
	}
	var lacksAHost await.Source = func(context.Context, api.VerdictRequest) (api.VerdictResponse, error) {
		return api.VerdictResponse{Verdicts: map[string]api.Verdict{"db": {State: api.VerdictFailed, Code: api.VerdictUnschedulable}}}, nil
	}

	for name, c := range map[string]struct {
		verdicts await.Source
		task     swarm.TaskState
		want     string
	}{
		"it starts, but there is no verdict":  {unavailable, swarm.TaskStateRunning, "Warning: db.1"},
		"it fails, and another lacks a host":  {lacksAHost, swarm.TaskStateFailed, "Warning: db.1"},
		"it starts, and another lacks a host": {lacksAHost, swarm.TaskStateRunning, "db.1 runs"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				must(t, w.copy(api.CopyOptions{}))
				w.setTask("0", swarm.TaskStatePending)
				w.otherVerdicts.Store(&c.verdicts)

				var printed printedProgress
				result := make(chan error)
				request := api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: "data"}}
				go func() { result <- w.VolumeRestore(t.Context(), request, &printed) }()
				w.pass(time.Second)
				w.setTask("0", c.task)

				must(t, <-result)
				if !strings.Contains(printed.String(), c.want) {
					t.Errorf("want %q in:\n%s", c.want, printed.String())
				}
			})
		})
	}
}

func TestNeitherCopyNorMoveChoosesADirectory(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		parent := t.TempDir()
		records := []volume.Volume{{Name: "sent", ID: "x", Options: container.DirectoryOptions(parent + "/chosen")}}
		moved, err := w.volumes("b").Arrivals.Expect("move", "w", records, 0)
		must(t, err)
		restored, err := w.volumes("c").Arrivals.Revert("restore", records, 0, nil)
		must(t, err)
		must(t, moved.Commit(), restored.Commit())
		if files, _ := os.ReadDir(parent); len(files) > 0 {
			t.Errorf("the sender has created %v", files)
		}
	})
}

func TestInterruptedRestoreLeavesNothingBesideADirectory(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		parent := t.TempDir()
		_, err := w.volumes("b").Arrivals.Revert("restore", []volume.Volume{{Name: "dir"}}, 0,
			map[string]string{"dir": parent + "/data"})
		must(t, err)
		during, _ := os.ReadDir(parent)
		w.boot("b", w.copyDisk("b"))
		if after, _ := os.ReadDir(parent); len(during) != 1 || len(after) > 0 {
			t.Errorf("the restore has made %v, and the next daemon has left %v", during, after)
		}
	})
}

func TestUnfinishedRestoreOfADirectoryBlocksOnlyItsVolume(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		parent := t.TempDir()
		arrival, err := w.volumes("b").Arrivals.Revert("id", []volume.Volume{{Name: "dir"}}, 0,
			map[string]string{"dir": parent + "/data"})
		obstacle := parent + "/.minictl-id-dir/_data.old"
		must(t, err, os.Mkdir(parent+"/data", 0o700), os.MkdirAll(obstacle+"/x", 0o700))
		wantError(t, arrival.Commit(), "rename")

		w.boot("b", w.copyDisk("b"))
		_, err = w.volumes("b").Departures.Depart("dir", "c")
		wantError(t, err, "unfinished restore")

		must(t, os.RemoveAll(obstacle))
		w.boot("b", w.copyDisk("b"))
		_, err = w.volumes("b").Inventory.Instance("dir")
		must(t, err)
	})
}

func TestOnlyANewerCopyOnALostHostHoldsUpARestore(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{To: "b"}), w.copy(api.CopyOptions{To: "a"}))
		w.down.Store("a", true)
		wantError(t, w.restore(api.CopyRef{}, ""), "a keeps copies of data, and does not answer")

		w.down.Clear()
		must(t, w.copy(api.CopyOptions{To: "b"}))
		w.down.Store("a", true)
		must(t, w.restore(api.CopyRef{}, ""))
	})
}

func TestRestoreByTimeNamesTheHostThatAnswers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{To: "a"}), w.copy(api.CopyOptions{To: "b"}))
		w.down.Store("a", true)
		wantError(t, w.restore(api.CopyRef{At: time.Now().Add(-time.Hour)}, ""), "No other host has such a copy")
		wantError(t, w.restore(api.CopyRef{At: time.Now()}, ""), "on b: add --from b")
		must(t, w.restore(api.CopyRef{At: time.Now(), From: "b"}, ""))
	})
}

func TestRestoreAfterDownReplacesTheVolumeOfTheNextDeploy(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{To: "b"}))
		for _, name := range []string{"data", "wal"} {
			must(t, w.volumes("a").Commands.VolumeRemove(t.Context(), name, false))
		}
		w.createBound("c")
		_, err := w.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: object.KeyService + "db", Delete: true}}})
		must(t, err, w.restore(api.CopyRef{}, ""))
		w.wantRows("c 1 1")
	})
}

func TestRestoreAfterDownIgnoresALostHostsReplacedVolume(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{To: "c"}))
		first := w.copies()[0]
		w.down.Store("a", true)
		must(t, w.restore(api.CopyRef{}, "b"), w.copy(api.CopyOptions{To: "c"}))

		must(t, w.volumes("b").Commands.VolumeRemove(t.Context(), "data", true),
			w.volumes("b").Commands.VolumeRemove(t.Context(), "wal", true))
		w.createBound("b")
		_, err := w.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: object.KeyService + "db", Delete: true}}})
		must(t, err)
		w.pass(time.Second)

		must(t, w.restore(api.CopyRef{ID: first.ID}, ""))
		w.wantRows("b 1 1")
	})
}
