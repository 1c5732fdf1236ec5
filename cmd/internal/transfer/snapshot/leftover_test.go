package snapshot

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// lose takes a host down, and returns the request by which an evacuation restores its volume.
func (w *world) lose(host string) api.VolumeRestoreRequest {
	w.pass(time.Second)
	lost, err := w.volumes(host).Inventory.Instance("data")
	must(w.t, err)
	w.down.Store(host, true)
	return api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: "data"}, LostID: lost.ID}
}

func (w *world) hasVolume(host, name string) bool {
	_, err := w.volumes(host).Inventory.Instance(name)
	return !errdefs.IsNotFound(err)
}

func TestEvacuationRestoresWhatAMoveHasLeft(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("b"))
		w.write("b", "2")
		listed := w.copies()
		if len(listed) != 1 || listed[0].Reason != api.CopyLeftover || listed[0].Host != "a" || !slices.Equal(listed[0].With, []string{"wal"}) {
			t.Fatalf("the copies after a move: %+v", listed)
		}
		if status := w.status(); status.Newest != nil {
			t.Errorf("the leftover makes the volume look protected: %+v", status)
		}

		must(t, w.VolumeRestore(t.Context(), w.lose("b"), discardProgress{}))
		w.wantRows("a 1 1")
		if stored := w.copies(); len(stored) != 1 || stored[0].ID != listed[0].ID || !stored[0].Time.Equal(listed[0].Time) {
			t.Errorf("the copy was %+v, and is now %+v", listed, stored)
		}
	})
}

func TestLeftoverOnAFullDiskIsRestoredElsewhere(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("b"))
		w.freeBytes.Store("a", 0)
		must(t, w.VolumeRestore(t.Context(), w.lose("b"), discardProgress{}))
		w.wantRows("c 1 1")
		w.wantFile("a", "data", "1")
	})
}

func TestLeftoverIsOrderedAmongTheCopies(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{To: "a"}), w.copy(api.CopyOptions{To: "c"}))
		w.write("a", "2")
		w.pass(time.Second)
		must(t, w.move("b"))
		wantNewest := func(want string) {
			t.Helper()
			if files, err := w.export(api.CopyRef{}); files["rows"] != want {
				t.Errorf("the newest copy has %q, want %q: %v", files["rows"], want, err)
			}
		}
		wantNewest("2")
		must(t, w.ConvertLeftovers(t.Context(), "a", []string{"data"}, discardProgress{}))
		wantNewest("2")

		w.write("b", "3")
		must(t, w.copy(api.CopyOptions{To: "c"}))
		wantNewest("3")
	})
}

func TestLeftoverOnAHostThatIsDown(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("b"))
		w.pass(time.Second)
		w.down.Store("a", true)
		req := w.lose("b")
		_, err := w.VolumeRestorePlan(t.Context(), req)
		wantError(t, err, "a keeps copies of data, and does not answer")

		// Once there is a newer copy, the retired host holds nothing up.
		w.down.Delete("b")
		must(t, w.copy(api.CopyOptions{To: "c"}), w.restore(api.CopyRef{At: time.Now()}, ""))
	})
}

func TestLeftoverOnAWorkerIsNotTrusted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("w"), w.move("b"), w.volumes("a").Commands.VolumeRemove(t.Context(), "data", false))
		_, err := w.VolumeRestorePlan(t.Context(), w.lose("b"))
		wantError(t, err, "or on a worker")
		must(t, w.restore(api.CopyRef{From: "w"}, "c"))
		w.wantRows("c 1 1")
	})
}

func TestMoveToAHostThatReturnedAfterARestore(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{To: "b"}))
		w.write("a", "only on a")
		must(t, w.VolumeRestore(t.Context(), w.lose("a"), discardProgress{}))
		w.down.Delete("a")
		w.pass(2 * reconcileInterval)

		if newest := w.restorePlan(api.CopyRef{}).Copy; newest.Reason == api.CopyLeftover {
			t.Errorf("a restore takes the data that was given up: %+v", newest)
		}
		must(t, w.move("a"))
		w.wantRows("a 1 1")
		if files, err := w.export(api.CopyRef{From: "a"}); files["rows"] != "only on a" {
			t.Errorf("the superseded data: %v, %v", files, err)
		}
	})
}

func TestRemovingTheCopyRemovesTheLeftover(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("b"))
		_, err := w.VolumeCopyRemove(t.Context(), api.CopyRef{Volume: "data"})
		must(t, err)
		if w.hasVolume("a", "data") || w.hasVolume("a", "wal") || len(w.copies()) > 0 {
			t.Errorf("a has %+v", w.volumes("a").Inventory.Instances())
		}
		w.wantRows("b 1 1")
	})
}

func TestLeftoverThatHasReturnedToServiceStays(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("b"))
		leftover, _ := w.volumes("a").Inventory.Instance("data")
		must(t, w.move("a"))

		_, err := w.host("a").serveRemove(t.Context(), removeRequest{Leftovers: []volume.Instance{leftover}})
		wantError(t, err, "replaced meanwhile")
		wantError(t, w.host("a").convertLeftovers(t.Context(), leftoverOrder{Leftovers: leftoverGroup{leftover}}, nil), "replaced meanwhile")
		w.wantRows("a 1 1")
	})
}

func TestLeftoverStaysIfItCannotBeStored(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("b"))
		w.freeBytes.Store("a", 0)
		wantError(t, w.ConvertLeftovers(t.Context(), "a", []string{"data"}, discardProgress{}), "minictl --node a volume rm data")
		w.wantFile("a", "data", "1")
	})
}

func TestLeftoverOfAnEarlierRelease(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("b"))
		w.editRecords("a", func(r *volume.Volume) { r.Leftover = volume.Leftover{} })

		req := w.lose("b")
		_, err := w.VolumeRestorePlan(t.Context(), req)
		wantError(t, err, "minictl --node a volume export --force")

		must(t, w.host("a").CollectGarbage(t.Context()), w.VolumeRestore(t.Context(), req, discardProgress{}))
		w.wantRows("a 1 1")
	})
}

func TestPossibleTargetsFollowTheTargetsRule(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.pass(time.Second / 4) // between two reports
		superseded := volume.Instance{Name: "data", ID: "other", MovedTo: "a", Superseded: true}
		for _, isMeasured := range []bool{false, true} {
			if isMeasured {
				superseded.Leftover.Time = time.Now()
			}
			w.put(object.KeyStorage+"b", object.Storage{Instances: []volume.Instance{superseded}})
			groups, err := w.mover("c").NodeVolumes(t.Context(), "a")
			must(t, err)
			if slices.Contains(groups[0].Targets, "b") != isMeasured {
				t.Errorf("b can convert its leftover: %t, and the targets are %v", isMeasured, groups[0].Targets)
			}
		}
	})
}

func TestLeftoverIsNewerThanTheCopiesThatARestoreHasUndone(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{To: "c"}))
		first := w.copies()[0]
		w.write("a", "undone")
		must(t, w.copy(api.CopyOptions{To: "c"}), w.restore(api.CopyRef{ID: first.ID}, ""))
		w.write("a", "2")
		w.pass(time.Second)
		must(t, w.move("b"))

		must(t, w.VolumeRestore(t.Context(), w.lose("b"), discardProgress{}))
		w.wantRows("a 2 2")
	})
}

// recordedProgress collects a command's text.
type recordedProgress struct {
	discardProgress
	text string
}

func (p *recordedProgress) Stream(text string) { p.text += text }

func TestMoveBackSaysThatItReplacesTheLeftover(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.move("b"))
		w.pass(time.Second)
		groups, err := w.mover("c").NodeVolumes(t.Context(), "b")
		must(t, err)
		if got := fmt.Sprint(groups[0].Replaces); got != "map[a:[data wal]]" {
			t.Errorf("an evacuation would replace %s", got)
		}

		var progress recordedProgress
		must(t, w.mover("c").VolumeMove(t.Context(), api.VolumeMoveRequest{Volumes: []string{"data", "wal"}, To: "a"}, &progress))
		if !strings.Contains(progress.text, "replaces the old copy of data, wal") {
			t.Errorf("the move says: %s", progress.text)
		}
	})
}

// An evacuation plans all restores first, and names each copy by its ID.
func TestLeftoverKeepsItsIDWhenAnotherOfItsVolumesIsRestored(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{To: "c"}), w.move("b"))
		w.lose("b")
		leftover := w.copies()[0]
		if leftover.Reason != api.CopyLeftover {
			t.Fatalf("the newest copy is %+v", leftover)
		}

		must(t, w.restore(api.CopyRef{From: "c", Only: true}, "a"))
		wal := api.CopyRef{Volume: "wal", From: "a", ID: leftover.ID, Only: true}
		must(t, w.VolumeRestore(t.Context(), api.VolumeRestoreRequest{CopyRef: wal, To: "a"}, discardProgress{}))
		w.wantRows("a 1 1")
	})
}
