package snapshot

import (
	"slices"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

func TestSingleCopyRemovesNoneAndStays(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.keepWriting()
		w.schedule(time.Minute, api.CopyOptions{Keep: 96})
		w.pass(11*time.Minute + 30*time.Second)
		w.schedule(0, api.CopyOptions{})
		must(t, w.copy(api.CopyOptions{}))
		all := w.copies()
		if len(all) != 13 {
			t.Fatalf("12 copies and one more make %d", len(all))
		}

		w.schedule(time.Minute, api.CopyOptions{Keep: 1})
		w.pass(3 * time.Minute)
		if left := w.copies(); len(left) != 2 || left[1].ID != all[0].ID {
			t.Errorf("with keep 1: %+v", left)
		}
	})
}

func TestRestoreNamesTheLastCopyBeforeALoss(t *testing.T) {
	for loss, cause := range map[api.DataLoss]func(w *world, oldDisk string){
		api.WentBack: func(w *world, oldDisk string) { w.boot("a", oldDisk) },
		api.StartedEmpty: func(w *world, _ string) {
			w.boot("a", w.t.TempDir())
			w.createBound("a")
		},
	} {
		inWorld(t, func(t *testing.T, w *world) {
			w.schedule(time.Minute, api.CopyOptions{Keep: 1})
			oldDisk := w.copyDisk("a")
			w.write("a", "1000")
			w.pass(90 * time.Second)

			cause(w, oldDisk)
			w.keepWriting()
			w.pass(5 * time.Minute)
			last := w.restorePlan(api.CopyRef{}).Alternative
			if last == nil || last.LastBefore != loss {
				t.Fatalf("after the volume %s, the restore names %+v", loss, last)
			}
			w.onFreeze(func() {})
			must(t, w.restore(api.CopyRef{ID: last.ID}, ""))
			w.wantRows("a 1000 1000")
		})
	}
}

func TestCopyDuringAMoveIsNoRevert(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{}))
		departure, err := w.volumes("a").Departures.Depart("data", "c")
		must(t, err)
		defer departure.Close()
		sent := departure.Record()

		must(t, w.copy(api.CopyOptions{}))
		if latest := w.host("b").snapshots.list("data")[0]; !sent.History.DescendsFrom(latest.History.Serial) {
			t.Errorf("the target gets %+v, and the latest copy has %+v", sent.History, latest.History)
		}
	})
}

func TestSpareCopiesYieldToAFullDisk(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.keepWriting()
		w.schedule(time.Minute, api.CopyOptions{})
		w.pass(12 * time.Minute)
		w.freeBytes.Store("b", diskSize/10) // more is missing than the copies take
		w.pass(time.Minute)
		inVain := len(w.copies())
		w.freeBytes.Store("b", diskSize*15/100-100)
		w.pass(time.Minute)
		if without := len(w.copies()); inVain != 9 || without != 8 {
			t.Errorf("%d copies if removing one is in vain, and %d otherwise", inVain, without)
		}
	})
}

func TestManagersCopyOutranksThatOfTheWorkerWithTheVolume(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.demoted.Store("a", true)
		must(t, w.copy(api.CopyOptions{To: "b"}))
		good := w.copies()[0]
		must(t, w.copy(api.CopyOptions{To: "a"}))

		early := good.Time.Add(-time.Hour)
		claims := w.host("a").snapshots
		claims.mu.Lock()
		claims.records[0].ID, claims.records[0].Time = good.ID, early
		claims.mu.Unlock()

		for _, ref := range []api.CopyRef{{}, {ID: good.ID}, {At: time.Now()}} {
			if got := w.restorePlan(ref).Copy; got.Host != "b" {
				t.Errorf("%+v selects %+v", ref, got)
			}
		}
		wantError(t, w.restore(api.CopyRef{At: early}, ""), "add --from a")
		if got := w.restorePlan(api.CopyRef{From: "a"}).Copy; got.Host != "a" {
			t.Errorf("naming the worker selects %+v", got)
		}
	})
}

func TestCopyBeforeARelease(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var schedules []object.Schedule
		for _, name := range []string{"data", "wal", "new"} {
			schedules = append(schedules, object.Schedule{CopySchedule: api.CopySchedule{Volume: name}, BackupHost: "b"})
		}
		for _, host := range []string{"b", "a"} {
			copies, err := w.CopyBeforeRelease(t.Context(), schedules)
			if err != nil || len(copies) != 2 || copies[0].ID != copies[1].ID || copies[0].Host != host {
				t.Errorf("want one copy of two volumes on %s: %+v, %v", host, copies, err)
			}
			w.down.Store("b", true)
		}

		w.down.Store("a", true)
		_, err := w.CopyBeforeRelease(t.Context(), schedules)
		wantError(t, err, "a is down")
	})
}

func TestWeekSurvivesOtherCounts(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.keepWriting()
		must(t, w.VolumeSchedule(t.Context(), api.CopySchedule{Volume: "wal", Every: time.Hour, CopyOptions: api.CopyOptions{Keep: 9}}))
		w.schedule(time.Minute, api.CopyOptions{})
		first := w.copies()[0]
		w.pass(11 * time.Minute)
		w.endLeadership()

		if all := w.copies(); len(all) != 10 || all[9].ID != first.ID {
			t.Errorf("want the last nine and the first: %+v", all)
		}
	})
}

// editRecords changes the stored records of a host's volumes, and restarts its daemon.
func (w *world) editRecords(host string, edit func(*volume.Volume)) {
	root := w.copyDisk(host)
	db, err := state.Open(root + "/state.db")
	must(w.t, err)
	var records []volume.Volume
	must(w.t, state.Each(db, state.Volumes, func(r volume.Volume) { records = append(records, r) }))
	for _, r := range records {
		edit(&r)
		must(w.t, db.Put(state.Volumes, r.Name, r))
	}
	must(w.t, db.Close())
	w.boot(host, root)
}

func TestHistoryThatAnEarlierReleaseHasDropped(t *testing.T) {
	for name, c := range map[string]struct {
		before, after string // the hosts to move to
		isRevert      bool
	}{
		"that host is upgraded":          {before: "c"},
		"the volume returns":             {before: "c", after: "a"},
		"a disk from before the upgrade": {before: "a", isRevert: true},
	} {
		inWorld(t, func(t *testing.T, w *world) {
			must(t, w.copy(api.CopyOptions{}), w.move(c.before))
			w.editRecords(c.before, func(r *volume.Volume) {
				r.History = volume.History{}
				r.Arrived = time.Time{}
			})
			w.pass(time.Second)
			if c.after != "" {
				must(t, w.move(c.after))
			}
			w.schedule(time.Hour, api.CopyOptions{})

			copies := slices.DeleteFunc(w.copies(), func(c api.VolumeCopy) bool { return c.Reason == api.CopyLeftover })
			isReported, isMarked := w.status().RevertedFrom != "", copies[len(copies)-1].LastBefore != ""
			if len(copies) != 2 || isReported != c.isRevert || isMarked != c.isRevert {
				t.Errorf("%s: the status is %+v, with the copies %+v", name, w.status(), copies)
			}
		})
	}
}

func TestReleaseCopiesIndependentVolumesTogether(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.bind("cache", "a", w.create("a", "keys"))
		w.pass(time.Minute)

		v, err := w.loadViewWithStacks(t.Context(), true)
		must(t, err)
		var sizes []int
		for _, group := range v.independentGroups(v.instances()) {
			sizes = append(sizes, len(group))
		}
		if slices.Sort(sizes); !slices.Equal(sizes, []int{1, 2}) {
			t.Errorf("the groups have %v volumes, want the cache's apart from the database's two", sizes)
		}

		var schedules []object.Schedule
		for _, name := range []string{"data", "wal", "keys"} {
			schedules = append(schedules, object.Schedule{CopySchedule: api.CopySchedule{Volume: name}, BackupHost: "b"})
		}
		if copies, err := w.CopyBeforeRelease(t.Context(), schedules); err != nil || len(copies) != 3 {
			t.Errorf("want copies of three volumes: %+v, %v", copies, err)
		}
	})
}
