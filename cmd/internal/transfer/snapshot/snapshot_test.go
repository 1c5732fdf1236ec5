package snapshot

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/testing/disk"
)

func TestRestoreInPlace(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.onFreeze(func() { w.write("a", "12") }) // after the live pass
		must(t, w.copy(api.CopyOptions{}))
		w.onFreeze(func() {})
		good := w.copies()[0]

		w.pass(time.Minute)
		w.write("a", "dropped")
		must(t, w.copy(api.CopyOptions{}))
		w.write("a", "dropped, and more")

		must(t, w.restore(api.CopyRef{At: good.Time}, ""))
		w.wantRows("a 12 12")

		// What was replaced outlives any number of copies, and is restored only by its ID.
		replaced := w.copies()[0]
		for range 3 {
			w.pass(time.Second)
			must(t, w.copy(api.CopyOptions{Keep: 1}))
		}
		// The first and the last of the three equal copies stay, and the two that were taken by hand.
		if all := w.copies(); len(all) != 5 || all[2].ID != replaced.ID || !replaced.Replaced {
			t.Fatalf("copies: %+v", all)
		}
		must(t, w.restore(api.CopyRef{ID: replaced.ID}, ""))
		w.wantRows("a dropped, and more dropped, and more")
		must(t, w.restore(api.CopyRef{}, ""))
		w.wantRows("a 12 12")
	})
}

func TestHostReturnsAfterARestore(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{}))
		w.write("a", "12")
		w.down.Store("a", true)
		must(t, w.restore(api.CopyRef{}, ""))
		w.wantRows("b 1 1")

		w.pass(time.Minute)
		w.down.Delete("a")
		w.pass(time.Minute)
		w.wantRows("b 1 1")
		for _, c := range w.volumes("a").Inventory.Instances() {
			if rows, _ := os.ReadFile(w.volumes("a").Storage.Path(c.Name) + "/rows"); !c.Superseded ||
				c.MovedTo != "b" || string(rows) != "12" {
				t.Errorf("the old volume is %+v, with %q", c, rows)
			}
		}

		must(t, w.copy(api.CopyOptions{}))
		if c := w.copies()[0]; c.Source != "b" || c.Host == "b" {
			t.Errorf("the next copy is %+v", c)
		}
	})
}

func TestRestoreOverAVolumeThatWasMadeAgain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{}), w.volumes("a").Commands.VolumeRemove(t.Context(), "data", false))
		b := object.Binding{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "data", Node: "a", Host: "a", ID: w.create("a", "data").ID}
		w.put(b.Key(), b)

		must(t, w.restore(api.CopyRef{}, ""))
		w.wantRows("a 1 1")
	})
}

// All requests from the nth on fail, until the command has ended.
func TestFailureAtEachRequest(t *testing.T) {
	for name, command := range map[string]func(*world) error{
		"copy":              func(w *world) error { return w.copy(api.CopyOptions{Keep: 1}) },
		"restore":           func(w *world) error { return w.restore(api.CopyRef{}, "") },
		"restore elsewhere": func(w *world) error { return w.restore(api.CopyRef{}, "c") },
	} {
		for n, failed := int64(4), true; failed; n++ { // a survey comes first
			inWorld(t, func(t *testing.T, w *world) {
				must(t, w.copy(api.CopyOptions{}))
				w.write("a", "12")

				w.failAt.Store(w.requests.Load() + n)
				failed = command(w) != nil
				w.failAt.Store(0)
				if w.pass(time.Minute); !failed {
					return
				}

				if got := w.rows(); got != "a 12 12" {
					t.Errorf("%s, failing from request %d on: db finds %q", name, n, got)
				}
				for id := range w.hosts {
					left, _ := filepath.Glob(w.volumes(id).Storage.Path(".incoming") + "/../*")
					if c, _ := w.volumes(id).Inventory.Instance("data"); len(left) > 0 || c.Restoring {
						t.Errorf("%s, request %d: %s has %q, %+v", name, n, id, left, c)
					}
				}

				must(t, w.restore(api.CopyRef{}, ""))
				w.wantRows("a 1 1")
			})
		}
	}
}

func TestSchedule(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		freezes := 0
		w.onFreeze(func() {
			freezes++
			w.write("a", strconv.Itoa(freezes))
		})
		w.create("c", "data") // a namesake
		for _, name := range []string{"data", "wal"} {
			must(t, w.VolumeSchedule(t.Context(), api.CopySchedule{Volume: name, Every: time.Minute, CopyOptions: api.CopyOptions{Keep: 3}}))
		}

		w.pass(4*time.Minute + 30*time.Second)
		if s := w.status(); freezes != 5 || s.Count != 3 || s.Newest.Host != "b" || s.Late || s.Failure != "" {
			t.Errorf("after %d freezes: %+v", freezes, s)
		}

		w.down.Store("b", true)
		w.pass(time.Minute)
		if s := w.status(); s.Newest.Host != "c" || s.Count != 4 {
			t.Errorf("without its backup host: %+v", s)
		}

		w.down.Store("c", true)
		w.pass(4 * time.Minute)
		if s := w.status(); !s.Late || !strings.Contains(s.Failure, "managers are down") {
			t.Errorf("with only a worker to keep it: %+v", s)
		}

		w.down.Clear()
		w.pass(2 * time.Minute)
		if s := w.status(); s.Late || s.Failure != "" || len(w.hosts["w"].NewestSnapshots()) > 0 {
			t.Errorf("afterwards: %+v", s)
		}
	})
}

func TestWorkers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.putService("node.hostname!=w")
		if err := w.copy(api.CopyOptions{To: "w"}); !errdefs.IsPermissionDenied(err) || len(w.hosts["w"].NewestSnapshots()) > 0 {
			t.Errorf("a copy to a worker that the service avoids: %v", err)
		}
		must(t, w.copy(api.CopyOptions{}))
		if err := w.restore(api.CopyRef{}, "w"); !errdefs.IsConflict(err) {
			t.Errorf("a restore to it: %v", err)
		}

		// It cannot take part in another host's copy.
		w.onFreeze(func() {
			for o := range w.hosts["a"].offers.All() {
				r := stepRequest{ID: o.ID, Volume: "data"}
				_, read := streamPass.Open(t.Context(), member{w, "w"}, "a", r)
				_, listed := streamIndex.Open(t.Context(), member{w, "w"}, "b", r)
				if read == nil || listed == nil {
					t.Errorf("it reads the volume with %v, and its index with %v", read, listed)
				}
			}
		})
		must(t, w.copy(api.CopyOptions{}))

		// Its newer copy is restored only when asked for.
		w.onFreeze(func() {})
		w.putService()
		w.write("a", "12")
		w.pass(time.Second)
		must(t, w.copy(api.CopyOptions{To: "w"}), w.restore(api.CopyRef{}, ""))
		w.wantRows("a 1 1")
		must(t, w.restore(api.CopyRef{From: "w"}, ""))
		w.wantRows("a 12 12")
	})
}

func TestWorkersClaims(t *testing.T) {
	claim := func(id string) object.Node {
		n := object.Node{Worker: true, Volumes: []volume.Instance{{Name: "data", ID: id}}}
		n.ID = "w"
		return n
	}
	manager := object.Node{Volumes: []volume.Instance{{Name: "data", ID: "x"}}}
	manager.ID = "a"

	for _, id := range []string{"x", "x+9"} {
		v := view{View: transfer.View{Nodes: []object.Node{manager, claim(id)}}}
		if s := v.instances(); len(s) != 1 || s[0].node.ID != "a" || len(v.supersededVolumes(manager)) > 0 {
			t.Errorf("a worker claims %s: sites %+v, superseded %+v", id, s, v.supersededVolumes(manager))
		}
	}
}

func TestCopiesSurviveTheDaemonAndFreeTheirSpace(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{}))
		cfg := w.hosts["b"].cfg
		must(t, os.Mkdir(cfg.Dir+"/unfinished@1", 0o700))

		again, err := NewHost(cfg)
		must(t, err, again.CollectGarbage(t.Context()))
		if files, _ := os.ReadDir(cfg.Dir); len(files) != 3 || fmt.Sprint(again.NewestSnapshots()) != fmt.Sprint(w.hosts["b"].NewestSnapshots()) {
			t.Errorf("after a restart: %v, %+v", files, again.NewestSnapshots())
		}

		var archive bytes.Buffer
		must(t, w.VolumeCopyExport(t.Context(), api.CopyRef{Volume: "wal"}, &archive),
			w.volumes("c").Commands.VolumeImport(t.Context(), "back", nil, &archive))
		if rows, err := os.ReadFile(w.volumes("c").Storage.Path("back") + "/rows"); string(rows) != "1" {
			t.Errorf("exported %q: %v", rows, err)
		}

		_, err = w.VolumeCopyRemove(t.Context(), api.CopyRef{Volume: "data"})
		if files, _ := os.ReadDir(cfg.Dir); err != nil || len(files) > 0 || w.status().Newest != nil {
			t.Errorf("after their removal: %v, %+v, %v", files, w.status(), err)
		}
	})
}

func TestFullDiskKeepsTheLastCopy(t *testing.T) {
	small := t.TempDir()
	disk.Small(t, small, "size=1m")

	inWorld(t, func(t *testing.T, w *world) {
		w.hosts["b"].cfg.Dir, w.hosts["b"].snapshots.dir = small, small
		must(t, w.copy(api.CopyOptions{To: "b"}))
		w.write("a", strings.Repeat("2", 2<<20))
		if err := w.copy(api.CopyOptions{To: "b", Keep: 1}); err == nil {
			t.Fatal("4 MB were copied to a disk of 1 MB")
		}

		w.pass(time.Second)
		must(t, os.WriteFile(small+"/room", make([]byte, 900<<10), 0o600))
		w.down.Store("a", true)
		must(t, w.restore(api.CopyRef{}, ""))
		w.wantRows("b 1 1")
	})
}

func TestChangeOfScheduleKeepsItsOptions(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for _, req := range []api.VolumeCopyRequest{{Every: time.Hour, CopyOptions: api.CopyOptions{To: "c", Keep: 12}}, {Every: time.Minute}} {
			req.Volume = "data"
			must(t, w.VolumeCopy(t.Context(), req, discardProgress{}))
		}
		w.keepWriting()
		w.pass(20 * time.Minute)
		if s := w.status(); s.Count != 12 || s.Newest.Host != "c" {
			t.Errorf("%+v", s)
		}

		// The volume comes to its copies, so they go elsewhere.
		w.down.Store("a", true)
		must(t, w.restore(api.CopyRef{}, ""))
		w.pass(2 * time.Minute)
		if s := w.copies()[0]; s.Source != "c" || s.Host != "b" {
			t.Errorf("after a restore: %+v", s)
		}
	})
}

// Two hosts have each made a generation of the same number.
func TestTwinIsRetiredAndNotCopied(t *testing.T) {
	host := func(id string) object.Node {
		n := object.Node{Volumes: []volume.Instance{{Name: "data", ID: volume.NextGeneration("x")}}}
		n.ID = id
		return n
	}
	live, twin := host("a"), host("b")
	v := view{
		schedules: map[string]*object.Schedule{"data": {Lineage: "x"}},
		View: transfer.View{
			Nodes:    []object.Node{live, twin},
			Services: map[string]*object.Service{"db": {}},
			Bindings: []*object.Binding{{Replica: object.Replica{Service: "db"}, Volume: "data", Node: "a", Host: "a", ID: live.Volumes[0].ID}},
		},
	}

	for _, at := range v.instances() {
		if isTwin := at.node.ID == "b"; (v.scheduleOf(at) == nil) != isTwin || (len(v.supersededVolumes(at.node)) > 0) != isTwin {
			t.Errorf("%s has the schedule %v, and is superseded by %v", at.node.ID, v.scheduleOf(at), v.supersededVolumes(at.node))
		}
	}
}

func TestHungDiskEndsARestore(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{}))
		w.write("a", "12")

		// The backup host hangs while it takes the present data, for which the replicas have been stopped.
		thawed := make(chan struct{})
		w.hosts["b"].probeDisk = func() error { <-thawed; return nil }
		_, err := w.hosts["b"].snapshots.lockRepository(t.Context(),
			volume.Volume{Name: "data", ID: w.volumes("a").Inventory.Instances()[0].ID})
		must(t, err)
		err = w.restore(api.CopyRef{}, "")
		w.pass(time.Second)

		if c, _ := w.volumes("a").Inventory.Instance("data"); err == nil ||
			!strings.Contains(err.Error(), "the disk of b") || w.volumes("a").Inventory.Instances()[0].Restoring {
			t.Errorf("%+v: %v", c, err)
		}
		close(thawed)
		w.wantRows("a 12 12")
	})
}

func TestRestoreOfAReplicaThatIsTiedToItsLostHost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.putService("node.hostname==a")
		must(t, w.copy(api.CopyOptions{}))
		if err := w.restore(api.CopyRef{}, "b"); err == nil || !strings.Contains(err.Error(), "--constraint-rm 'node.hostname==a' db") {
			t.Errorf("while that host is up: %v", err)
		}

		w.down.Store("a", true)
		must(t, w.restore(api.CopyRef{}, ""))
		w.wantRows("b 1 1")
	})
}

func TestScheduleOutlivesItsVolume(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.create("c", "plain")
		must(t, w.VolumeCopy(t.Context(), api.VolumeCopyRequest{Volume: "plain", Every: time.Minute, CopyOptions: api.CopyOptions{Keep: 1}}, discardProgress{}))
		w.pass(time.Second)
		must(t, w.volumes("c").Commands.VolumeRemove(t.Context(), "plain", false))
		w.create("c", "plain")

		w.pass(5 * time.Minute)
		if l, err := w.VolumeCopyList(t.Context(), "plain"); len(l.Copies) != 3 {
			t.Errorf("want the last copy of the old volume, and the first and last of the new: %+v, %v", l, err)
		}
		if err := Kinds().CheckEmpty(t.Context(), w.Store); err == nil || !strings.Contains(err.Error(), "minictl volume copy plain --every 0") {
			t.Errorf("joining another cluster: %v", err)
		}
	})
}

func TestCopyFromTheFutureIsNotTheNewest(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for range 2 {
			must(t, w.copy(api.CopyOptions{To: "b"}))
		}
		snapshots := w.hosts["b"].snapshots
		snapshots.mu.Lock()
		snapshots.records[0].Time = time.Now().AddDate(5, 0, 0)
		snapshots.mu.Unlock()
		w.pass(time.Second)

		w.write("a", "2")
		must(t, w.copy(api.CopyOptions{To: "c"}))
		w.write("a", "3")
		must(t, w.restore(api.CopyRef{}, ""))
		w.wantRows("a 2 2")
	})
}

func TestCopyWithoutAnotherManagerNamesACommandThatWorks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.down.Store("b", true)
		w.down.Store("c", true)

		err := w.copy(api.CopyOptions{})
		if err == nil || !strings.Contains(err.Error(), "`minictl volume copy data a`") {
			t.Errorf("%v, want the command for a copy on the volume's own host", err)
		}
		must(t, w.copy(api.CopyOptions{To: "a"}))
	})
}

func TestCopyWhileTheBackupHostIsDownIsTheNewest(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for range 2 {
			must(t, w.copy(api.CopyOptions{To: "b"}))
		}

		w.down.Store("b", true)
		w.write("a", "2")
		must(t, w.copy(api.CopyOptions{To: "c"}))

		w.down.Delete("b")
		w.write("a", "3")
		must(t, w.restore(api.CopyRef{}, ""))
		w.wantRows("a 2 2")
	})
}
