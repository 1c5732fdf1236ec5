package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// backUp returns the newest snapshot as an off-site backup would keep it.
func (w *world) backUp() (Archives, Exports) {
	ctx, cancel := context.WithCancel(w.t.Context())
	defer cancel()
	exports, err := w.OpenNewest(ctx)
	must(w.t, err)

	files := map[string][]byte{}
	saved := Archives{Write: func(_ context.Context, file string, to io.Writer) error {
		_, err := to.Write(files[file])
		return err
	}}
	for _, export := range exports.Open {
		saved.Exported = export.Exported
		for i, name := range export.Names() {
			var archive bytes.Buffer
			must(w.t, export.WriteArchive(ctx, name, &archive))
			files[name] = archive.Bytes()
			saved.Volumes[i].File = name
		}
	}
	return saved, exports
}

func TestImportIsWholeOrNothing(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.schedule(time.Hour, api.CopyOptions{})
		w.write("a", "2")
		saved, _ := w.backUp()
		w.write("a", "3")

		req := api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: "data"}}
		failing := saved
		failing.Write = func(ctx context.Context, file string, to io.Writer) error {
			return cmp.Or(saved.Write(ctx, file, to), errors.New("a bad pack"))
		}
		wantError(t, w.Import(t.Context(), failing, req, discardProgress{}), "a bad pack")
		w.pass(time.Second)
		w.wantRows("a 3 3")

		must(t, w.Import(t.Context(), saved, req, discardProgress{}))
		w.wantRows("a 2 2")
	})
}

func TestExportNamesWhatItLacks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		if _, exports := w.backUp(); len(exports.Open) != 1 || len(exports.LeftOut)+len(exports.Missing) != 0 {
			t.Errorf("without copies: %+v", exports)
		}

		w.schedule(time.Minute, api.CopyOptions{To: "b"})
		w.down.Store("a", true)
		if _, exports := w.backUp(); len(exports.Open) != 1 || len(exports.Outdated) != 2 {
			t.Errorf("without a new copy: %+v", exports)
		}
		w.pass(5 * time.Minute)
		if _, exports := w.backUp(); len(exports.Open) != 1 || len(exports.Outdated) != 2 {
			t.Errorf("with a late copy: %+v", exports)
		}

		w.down.Store("b", true)
		if _, exports := w.backUp(); len(exports.Open) != 0 || len(exports.Missing) != 2 {
			t.Errorf("with the copies out of reach: %+v", exports)
		}
	})
}

func TestWorkerCannotAddToBackups(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.create("w", "junk")
		req := api.VolumeCopyRequest{Volume: "junk", CopyOptions: api.CopyOptions{To: "w"}}
		must(t, w.VolumeCopy(t.Context(), req, discardProgress{}))
		if exports := w.wantSaved("data+wal"); len(exports.LeftOut) != 1 || !strings.HasPrefix(exports.LeftOut[0], "volume junk: ") {
			t.Errorf("got %+v", exports)
		}
	})
}

func TestArchivesGoOnlyToTheTarget(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.schedule(time.Hour, api.CopyOptions{})
		saved, _ := w.backUp()
		w.archives.Put("restore", &sharedArchives{Archives: &saved, targetID: "a"})
		_, err := streamFetchArchive.Open(t.Context(), member{w, "w"}, "c", stepRequest{ID: "restore", Volume: "data"})
		wantError(t, err, "given up")
	})
}

func TestBackupHasThePresentData(t *testing.T) {
	for name, prepare := range map[string]func(*world){
		"after one copy by hand": func(w *world) { must(w.t, w.copy(api.CopyOptions{})) },
		"while the host of the copies is down": func(w *world) {
			w.schedule(time.Hour, api.CopyOptions{To: "b"})
			w.down.Store("b", true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				prepare(w)
				w.write("a", "2")
				saved, exports := w.backUp()
				if len(exports.Open) != 1 || len(exports.Missing)+len(exports.Outdated)+len(exports.LeftOut) > 0 {
					t.Fatalf("got %+v", exports)
				}

				w.write("a", "3")
				must(t, w.Import(t.Context(), saved, api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: "data"}}, discardProgress{}))
				w.wantRows("a 2 2")
			})
		})
	}
}

func TestFrequentBackupsThinTheCopies(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.schedule(time.Hour, api.CopyOptions{Keep: 2})
		for _, rows := range []string{"2", "3", "4", "5"} {
			w.write("a", rows)
			w.backUp()
			w.pass(time.Minute)
		}
		if list, err := w.VolumeCopyList(t.Context(), "data"); err != nil || len(list.Copies) != 2 {
			t.Errorf("got %+v, %v", list, err)
		}
	})
}

func TestBackupHoldsOneStreamForEachHost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		const volumes = 8
		for i := range volumes {
			name := fmt.Sprint("tiny", i)
			w.bind(name, "a", w.create("a", name))
			request := api.VolumeCopyRequest{Volume: name, CopyOptions: api.CopyOptions{To: "b"}}
			must(t, w.VolumeCopy(t.Context(), request, discardProgress{}))
		}

		w.withoutLeader(func() {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			exports, err := w.OpenNewest(ctx)
			must(t, err)
			synctest.Wait()
			if open := w.streams.Load(); len(exports.Open) != 1+volumes || open > int64(len(w.memberIDs())) {
				t.Errorf("%d streams are open for %d copies; missing: %v", open, len(exports.Open), exports.Missing)
			}
		})
	})
}

func TestLaterCopiesTakeNoVolumeFromBackup(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		// While the backup copies the volume late, another copy replaces the one that it has taken of data.
		w.create("a", "late")
		must(t, w.VolumeCopy(t.Context(), api.VolumeCopyRequest{Volume: "late"}, discardProgress{}))
		w.endLeadership()
		var freezes int
		w.onFreeze(func() {
			if freezes++; freezes == 2 {
				w.write("a", "2")
				must(t, w.copy(api.CopyOptions{Keep: 1}))
			}
		})

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		exports, err := w.OpenNewest(ctx)
		must(t, err)
		if len(exports.Open) != 2 || len(exports.Missing)+len(exports.Outdated) > 0 {
			t.Fatalf("got %+v", exports)
		}

		// One more replaces the copy that the backup has yet to read.
		w.write("a", "3")
		must(t, w.copy(api.CopyOptions{Keep: 1}))
		var archive bytes.Buffer
		must(t, exports.Open[0].WriteArchive(ctx, "data", &archive))
		if got := untar(t, &archive)["rows"]; got != "2" {
			t.Errorf("the backup has the rows %q, want 2", got)
		}
	})
}

func TestFingerprintFollowsTheArchive(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		rows := w.volumes("a").Storage.Path("data") + "/rows"
		written := time.Unix(1, 0)
		fingerprintAfter := func(errs ...error) string {
			must(t, errs...)
			_, exports := w.backUp()
			return exports.Open[0].Fingerprint("data")
		}

		first := fingerprintAfter(os.Chtimes(rows, written, written))
		if got := fingerprintAfter(os.WriteFile(w.volumes("a").Storage.Path("wal")+"/rows", nil, 0o600)); got != first || got == "" {
			t.Errorf("after a change of another volume: got %q, want %q", got, first)
		}
		if fingerprintAfter(os.Chtimes(rows, written, written.Add(1))) == first {
			t.Error("it misses a new modification time")
		}
		if fingerprintAfter(os.WriteFile(rows, []byte("2"), 0o600), os.Chtimes(rows, written, written)) == first {
			t.Error("it misses new contents of the same size and time")
		}
	})
}
