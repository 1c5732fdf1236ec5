package snapshot

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

func (w *world) handOver(from string) error {
	return w.CopyHandover(w.t.Context(), api.CopyHandoverRequest{From: from}, discardProgress{})
}

func (w *world) wantHandovers(from string, want ...api.CopyHandover) {
	w.t.Helper()
	got, err := w.CopyHandoverPlan(w.t.Context(), api.CopyHandoverRequest{From: from})
	if err != nil || !reflect.DeepEqual(got, want) {
		w.t.Fatalf("the plan is %+v, %v; want %+v", got, err, want)
	}
}

// copyByHand takes a copy of each of the rows in turn. The volume also has a file that does not change.
func (w *world) copyByHand(to string, rows ...string) {
	must(w.t, os.WriteFile(w.volumes("a").Storage.Path("data")+"/table", make([]byte, 1<<18), 0o600))
	for _, row := range rows {
		w.write("a", row)
		w.pass(time.Second)
		must(w.t, w.copy(api.CopyOptions{To: to}))
	}
}

func keptOn(copies []api.VolumeCopy) (hosts string) {
	for _, c := range copies {
		hosts += c.Host
	}
	return hosts
}

func TestHandoverKeepsTheHistory(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.copyByHand("b", "1", "12", "123")
		before := w.copies()
		w.wantHandovers("b", api.CopyHandover{Volumes: []string{"data", "wal"}, To: "c", Count: 3, Manual: 3, Scheduled: true})

		must(t, w.handOver("b"))
		w.wantHandovers("b")
		w.left.Store("b", true)
		for i := range before {
			before[i].Host = "c"
		}
		if after := w.copies(); !reflect.DeepEqual(after, before) {
			t.Fatalf("the copies are %+v, want %+v", after, before)
		}

		// The next copy builds on those that were handed on.
		w.write("a", "1234")
		must(t, w.copy(api.CopyOptions{}))
		if next := w.copies()[0]; next.Host != "c" || next.Added != 4 || next.LastBefore != "" {
			t.Errorf("the next copy is %+v", next)
		}
		for i, rows := range []string{"a 123 123", "a 12 12", "a 1 1"} {
			must(t, w.restore(api.CopyRef{ID: before[i].ID}, ""))
			w.wantRows(rows)
		}
	})
}

func TestScheduleFollowsAHandover(t *testing.T) {
	for _, from := range []string{"b", "w"} {
		t.Run(from, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.keepWriting()
				w.schedule(time.Minute, api.CopyOptions{To: from})
				w.pass(90 * time.Second)
				must(t, w.handOver(from))
				handed := w.copies()

				w.pass(time.Minute)
				hosts := keptOn(w.copies())
				if len(handed) != 2 || hosts != strings.Repeat(handed[0].Host, 3) || strings.Contains(hosts, from) {
					t.Errorf("%d copies were handed on, and now they are on %s", len(handed), hosts)
				}
			})
		})
	}
}

func TestInterruptedHandoverLosesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.copyByHand("b", "1", "12")
		before := w.copies()
		for requests := int64(1); ; requests++ {
			w.failAt.Store(w.requests.Load() + requests)
			err := w.handOver("b")
			w.failAt.Store(0)
			w.pass(time.Second)

			for _, want := range before {
				if !slices.ContainsFunc(w.copies(), func(c api.VolumeCopy) bool { return c.ID == want.ID }) {
					t.Fatalf("a copy is lost after %d requests: %v", requests, err)
				}
			}
			if err == nil {
				break
			}
		}

		if hosts := keptOn(w.copies()); hosts != "cc" {
			t.Errorf("the copies are on %s", hosts)
		}
		must(t, w.restore(api.CopyRef{}, ""))
		w.wantRows("a 12 12")
	})
}

func TestHandoverToTheVolumesOwnHostRemovesNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.copyByHand("c", "1")
		w.left.Store("b", true)
		must(t, w.handOver("c"))
		w.wantHandovers("c", api.CopyHandover{Volumes: []string{"data", "wal"}, To: "a", Scheduled: true, IsOwnHost: true})
		if hosts := keptOn(w.copies()); hosts != "ac" {
			t.Errorf("the copies are on %s", hosts)
		}
	})
}

func TestHandoverNamesTheScheduleThatHasNoOtherHost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.withoutLeader(func() {
			w.schedule(time.Hour, api.CopyOptions{})
			w.wantHandovers("c")
			w.left.Store("b", true)
			w.wantHandovers("c", api.CopyHandover{Volumes: []string{"data"}, To: "a", Scheduled: true, IsOwnHost: true})
		})
	})
}

func TestHandoverAvoidsTheVolumesNextHost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.copyByHand("a", "1")
		for destination, want := range map[string]string{"b": "c", "c": "b"} {
			req := api.CopyHandoverRequest{From: "a", Destinations: map[string]string{"data": destination}}
			plans, err := w.CopyHandoverPlan(t.Context(), req)
			if err != nil || len(plans) != 1 || plans[0].To != want {
				t.Errorf("if the volume moves to %s: %+v, %v", destination, plans, err)
			}
		}
	})
}

func TestCopiesOfAWorkerThatWasNotChosenStay(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.copyByHand("w", "1")
		must(t, w.handOver("w"))
		plans, err := w.CopyHandoverPlan(t.Context(), api.CopyHandoverRequest{From: "w"})
		if err != nil || len(plans) != 1 || !strings.Contains(plans[0].Obstacle, "w is a worker") || keptOn(w.copies()) != "w" {
			t.Errorf("the plan is %+v, %v; the copies are %+v", plans, err, w.copies())
		}
	})
}

func TestHandoverBringsNoCopyToTheHostOfALocalSchedule(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.copyByHand("b", "1")
		w.schedule(time.Hour, api.CopyOptions{To: "a"})
		must(t, w.handOver("b"))
		if hosts := keptOn(w.copies()); !strings.HasSuffix(hosts, "c") {
			t.Errorf("the copies are on %s", hosts)
		}
	})
}

func TestHandoverGivesAWorkerNoCopyOfANamesake(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.create("c", "data")
		w.pass(time.Second)
		req := api.VolumeCopyRequest{Volume: "data", From: "c", CopyOptions: api.CopyOptions{To: "b"}}
		must(t, w.VolumeCopy(t.Context(), req, discardProgress{}))
		namesake := w.copies()[0]
		w.schedule(time.Hour, api.CopyOptions{To: "w"})

		must(t, w.handOver("b"))
		isOnManager := func(c api.VolumeCopy) bool { return c.ID == namesake.ID && c.Host == "a" }
		if !slices.ContainsFunc(w.copies(), isOnManager) {
			t.Errorf("the copies are %+v", w.copies())
		}
	})
}

func TestCopiesOfAWorkerThatTheConstraintsExcludeStay(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.schedule(time.Hour, api.CopyOptions{To: "w"})
		w.putService("node.hostname!=w")
		must(t, w.handOver("w"))
		wantError(t, w.restore(api.CopyRef{}, ""), "its files cannot be trusted")
	})
}

func TestHandoverChecksAWorkersRecord(t *testing.T) {
	expected := expectedSnapshot{ID: "id", Volumes: []string{"data"}}
	for name, c := range map[string]struct {
		change func(*record)
		want   bool
	}{
		"unchanged":         {func(*record) {}, true},
		"control character": {func(r *record) { r.Source = "a\x1b[2J" }, false},
		"invalid name":      {func(r *record) { r.Volumes[0].Name = "../data" }, false},
		"invalid history":   {func(r *record) { r.Volumes[0].History.Serial = -1 }, false},
	} {
		rec := &record{Format: recordFormat, ID: "id", Source: "a", Volumes: []storedVolume{{}}}
		rec.Volumes[0].Name = "data"
		c.change(rec)
		if got := expected.matches(rec); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestHandoverNamesTheOldDataThatAWorkerHasKept(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("w"), w.move("b"))
		must(t, w.ConvertLeftovers(t.Context(), "w", []string{"data"}, discardProgress{}))
		plans, err := w.CopyHandoverPlan(t.Context(), api.CopyHandoverRequest{From: "w"})
		if err != nil || len(plans) != 1 || plans[0].Count != 1 || plans[0].Obstacle == "" {
			t.Errorf("the plan is %+v, %v", plans, err)
		}
	})
}

func TestCopyOfALeftoverThatHasStayedIsHandedOn(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("b"))
		group := leftoverGroup(w.volumes("a").Inventory.Instances())
		must(t, w.host("a").storeLeftovers(t.Context(), leftoverOrder{Leftovers: group, SourceName: "a"}, func(transfer.Progress) {}))
		must(t, w.handOver("a"))

		if files, err := w.export(api.CopyRef{From: "c"}); files["rows"] != "1" {
			t.Errorf("the copy on c has %v, %v", files, err)
		}
	})
}

func TestHandoverTakesTheDataThatARestoreHasGivenUp(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{To: "b"}))
		w.write("a", "only on a")
		must(t, w.VolumeRestore(t.Context(), w.lose("a"), discardProgress{}))
		w.down.Delete("a")
		w.pass(2 * reconcileInterval)

		w.wantHandovers("a", api.CopyHandover{Volumes: []string{"data", "wal"}, To: "c", Count: 1, Scheduled: true})
		must(t, w.handOver("a"))
		w.wantHandovers("a")
		w.left.Store("a", true)
		if files, err := w.export(api.CopyRef{From: "c"}); files["rows"] != "only on a" {
			t.Errorf("the superseded data: %v, %v", files, err)
		}
	})
}

func TestHandoverLeavesWhatAMoveHasLeft(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("b"))
		w.wantHandovers("a")
	})
}
