package snapshot

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/mirror"
)

// writeDeepFile writes a file into the volume data on a, with a second name beside it and a third at the top. It returns the first.
func (w *world) writeDeepFile(length int) (path string) {
	root, err := os.OpenRoot(w.volumes("a").Storage.Path("data"))
	must(w.t, err)
	defer root.Close()

	name := strings.Repeat("d", 199) + "/"
	dir := strings.Repeat(name, length/len(name)+1)
	must(w.t, root.MkdirAll(dir, 0o755), root.WriteFile(dir+"a", []byte("deep"), 0o600), root.Link(dir+"a", dir+"b"), root.Link(dir+"a", "z"))
	return dir + "a"
}

func (w *world) wantDeepFile(host, volume, path string) {
	w.t.Helper()
	root, err := os.OpenRoot(w.volumes(host).Storage.Path(volume))
	must(w.t, err)
	defer root.Close()

	for _, name := range []string{path, "z"} {
		if got, err := root.ReadFile(name); string(got) != "deep" {
			w.t.Errorf("%s on %s has %q: %.100v", volume, host, got, err)
		}
	}
}

func TestPathsLongerThanTheKernelTakes(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx, path := t.Context(), w.writeDeepFile(9000)
		must(t, w.VolumeCopy(ctx, api.VolumeCopyRequest{Volume: "data"}, discardProgress{}))

		// A backup is restored from an archive too.
		var archive bytes.Buffer
		must(t, w.host("a").VolumeExport(ctx, "data", false, func(string) {}, &archive))
		must(t, w.volumes("b").Commands.VolumeImport(ctx, "imported", nil, &archive))
		w.wantDeepFile("b", "imported", path)

		w.pass(time.Second)
		must(t, w.move("c"))
		w.wantDeepFile("c", "data", path)
	})
}

func TestTooLongPathIsRefusedWithTheLimit(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.writeDeepFile(mirror.MaxPath)
		for _, err := range []error{w.VolumeCopy(t.Context(), api.VolumeCopyRequest{Volume: "data"}, discardProgress{}), w.move("c")} {
			if wantError(t, err, "the path has over 16384 bytes"); err != nil && len(err.Error()) > maxFailureLength {
				t.Errorf("the error has %d bytes", len(err.Error()))
			}
		}
		w.wantRows("a 1 1")
	})
}
