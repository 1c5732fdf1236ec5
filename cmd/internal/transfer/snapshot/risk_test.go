package snapshot

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func (w *world) wantRisk(want api.CopyRisk, isExpected bool) {
	w.t.Helper()
	if s := w.status(); s.Risk != want || s.RiskExpected != isExpected {
		w.t.Errorf("got %+v, want the risk %q, expected: %t", s, want, isExpected)
	}
}

func (w *world) export(ref api.CopyRef) (map[string]string, error) {
	ref.Volume = "data"
	var archive bytes.Buffer
	if err := w.VolumeCopyExport(w.t.Context(), ref, &archive); err != nil {
		return nil, err
	}
	return untar(w.t, &archive), nil
}

func TestRiskLastsUntilTheCopyThatItStarts(t *testing.T) {
	for name, tc := range map[string]struct {
		event      func(w *world)
		risk       api.CopyRisk
		isExpected bool
	}{
		"the backup host leaves": {func(w *world) { w.left.Store("b", true) }, api.RiskNoCopy, false},
		"it is demoted":          {func(w *world) { w.demoted.Store("b", true) }, api.RiskNoCopy, false},
		"it is down":             {func(w *world) { w.down.Store("b", true) }, api.RiskHostDown, false},
		"the volume moves there": {func(w *world) { must(w.t, w.move("b")) }, api.RiskSameHost, true},
		"a restore":              {func(w *world) { must(w.t, w.restore(api.CopyRef{}, "")) }, api.RiskOutdated, true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(_ *testing.T, w *world) {
				w.schedule(24*time.Hour, api.CopyOptions{})
				w.wantRisk("", false)
				w.withoutLeader(func() {
					tc.event(w)
					w.pass(time.Second)
					w.wantRisk(tc.risk, tc.isExpected)
				})
				w.pass(rebootTime + 10*time.Second)
				w.wantRisk("", false)
			})
		})
	}
}

func TestCopiesOnTheVolumesOwnHost(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		w.left.Store("b", true)
		w.createBound("c")
		w.left.Store("a", true)
		w.schedule(time.Hour, api.CopyOptions{})
		w.wantRisk(api.RiskSameHost, false)
		w.schedule(time.Hour, api.CopyOptions{To: "c"})
		w.wantRisk(api.RiskSameHost, true)
		w.schedule(time.Hour, api.CopyOptions{To: "w"})
		w.wantRisk("", false)

		w.left.Store("w", true)
		w.schedule(time.Hour, api.CopyOptions{})
		w.wantRisk(api.RiskSameHost, true)
	})
}

func TestRevertIsReportedUntilTheUserDecides(t *testing.T) {
	for name, decide := range map[string]func(w *world) error{
		"copy":    func(w *world) error { return w.copy(api.CopyOptions{}) },
		"restore": func(w *world) error { return w.restore(api.CopyRef{ID: w.status().RevertedFrom}, "") },
	} {
		inWorld(t, func(t *testing.T, w *world) {
			oldDisk := w.copyDisk("a")
			w.schedule(time.Minute, api.CopyOptions{})
			last := w.copies()[0]
			w.boot("a", oldDisk)
			w.pass(5 * time.Minute)
			if s := w.status(); s.RevertedFrom != last.ID {
				t.Fatalf("after a revert: %+v", s)
			}

			must(t, decide(w))
			w.pass(2 * time.Minute)
			if s := w.status(); s.Trouble() != "" {
				t.Errorf("after a %s: %+v", name, s)
			}
		})
	}
}

func TestRoomToRestore(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.write("a", strings.Repeat("1", 100))
		w.schedule(time.Hour, api.CopyOptions{})
		w.freeBytes.Store("a", 150)
		w.freeBytes.Store("b", 150)
		w.pass(time.Second)
		w.wantRisk("", false)
		if to := w.restorePlan(api.CopyRef{}).To; to != "c" {
			t.Errorf("the restore goes to %s, which has no room", to)
		}

		w.putService("node.hostname==a")
		w.wantRisk(api.RiskNoRoom, false)
		wantError(t, w.restore(api.CopyRef{}, ""), "it has 150B free, and the copy has 200B")

		w.freeBytes.Delete("a")
		w.freeBytes.Store("c", 150)
		w.pass(time.Second)
		w.wantRisk(api.RiskNoRoom, false)
	})
}

func TestGrowingPause(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.pause.Store(int64(8 * time.Second))
		w.schedule(time.Minute, api.CopyOptions{})
		if _, cure := w.status().ExplainLongPause(); cure != "minictl volume copy data --every 1m --max-pause 30s" {
			t.Errorf("the cure is %q", cure)
		}

		freezes := 0
		w.withoutLeader(func() {
			w.pause.Store(int64(11 * time.Second))
			w.onFreeze(func() { freezes++ })
		})
		w.pass(20 * time.Minute)
		if s := w.status(); freezes != 5 || !strings.Contains(s.Failure, "reflinks") {
			t.Errorf("after %d freezes, want those in the minutes 1, 2, 4, 8 and 16: %+v", freezes, s)
		}

		_, err := w.export(api.CopyRef{})
		wantError(t, err, "is from 20 minutes ago")
		_, err = w.export(api.CopyRef{ID: w.copies()[0].ID})
		must(t, err)

		w.schedule(time.Minute, api.CopyOptions{MaxPause: 30 * time.Second})
		if cause, _ := w.status().ExplainLongPause(); cause != "" || w.status().Count != 2 {
			t.Errorf("after the cure: %+v", w.status())
		}
	})
}

func TestEmptyFirstCopyIsSoonFollowedByAnother(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.write("a", "")
		w.schedule(24*time.Hour, api.CopyOptions{})
		w.write("a", "1")
		w.pass(10 * time.Minute)
		if s := w.status(); s.Count != 2 || s.Newest.Size != 1 {
			t.Errorf("%+v", s)
		}
	})
}

func TestExportDoesNotOmitANestedVolume(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := newDB()
		container := db.Spec.TaskTemplate.ContainerSpec
		inner := mount.Mount{Type: mount.TypeVolume, Source: "inner" + api.AnonymousVolumeSuffix, Target: "/data/pg"}
		container.Mounts = append(container.Mounts, inner)
		w.put(object.KeyService+"db", db)
		w.bind("db", "a", w.create("a", "inner.1"))

		must(t, w.copy(api.CopyOptions{}))
		_, err := w.export(api.CopyRef{})
		must(t, err, os.WriteFile(w.volumes("a").Storage.Path("inner.1")+"/rows", []byte("1"), 0o600),
			w.copy(api.CopyOptions{}))

		w.putService() // the copy must know by itself
		_, err = w.export(api.CopyRef{})
		wantError(t, err, "would lack the data in inner.1")
		_, err = w.export(api.CopyRef{Only: true})
		must(t, err)
	})
}

func TestDemotedHostKeepsForbiddenCopies(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.putService("node.hostname!=b")
		must(t, w.copy(api.CopyOptions{To: "b"}))
		before := w.status().ExposedOn
		w.demoted.Store("b", true)
		if after := w.status().ExposedOn; len(before) > 0 || !slices.Equal(after, []string{"b"}) {
			t.Errorf("exposed on %v, and then on %v", before, after)
		}
	})
}
