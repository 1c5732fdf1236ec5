package snapshot

import (
	"bytes"
	"io"
	"os"
	"testing"

	mobycontainer "github.com/moby/moby/api/types/container"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/testing/need"
)

func (w *world) exportSnapshot(to io.Writer) error {
	reader, err := w.volumes("a").Readings.Read("data")
	must(w.t, err)
	return w.host("a").exportSnapshot(w.t.Context(), reader, to)
}

func TestExportOfAVolumeInUse(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.endLeadership()
		w.onFreeze(func() { w.write("a", "until the freeze") })

		var archive bytes.Buffer
		must(t, w.exportSnapshot(&archive))
		if files := untar(t, &archive); files["rows"] != "until the freeze" {
			t.Errorf("the archive has %q", files)
		}

		w.freeBytes.Store("a", 0)
		wantError(t, w.exportSnapshot(io.Discard), "Stop the containers")
		t.Log("a volume without writers needs no room")
		must(t, w.host("a").VolumeExport(t.Context(), "data", true, nil, io.Discard))

		if left, err := os.ReadDir(w.host("a").cfg.Dir); len(left) > 0 || err != nil {
			t.Errorf("the exports have left %v, %v", left, err)
		}
		must(t, w.volumes("a").Commands.VolumeRemove(t.Context(), "data", false))
	})
}

func TestExportOfAFileServersVolumeInUse(t *testing.T) {
	need.Root(t)
	inWorld(t, func(t *testing.T, w *world) {
		w.endLeadership()
		volumes := w.volumes("a")
		options := map[string]string{"type": "tmpfs", "device": "files:/shop"} // named like a server's, and mounted without one
		_, err := volumes.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: "shared", DriverOpts: options})
		must(t, err)
		export := func(force bool) error {
			return w.host("a").VolumeExport(t.Context(), "shared", force, func(string) {}, io.Discard)
		}
		must(t, export(false))

		writer := &container.Spec{
			ID: "writer", Config: &mobycontainer.Config{}, Mounts: []container.Mount{{Type: "volume", Name: "shared", Target: "/data"}},
		}
		_, err = volumes.Runs.Admit(t.Context(), writer, volume.MountRequirements{})
		must(t, err)
		wantError(t, export(false), "add --force if no other host writes to it")

		volumes.Mounter.Unmount(writer)
		must(t, volumes.Commands.VolumeRemove(t.Context(), "shared", false)) // the refusal has released the volume
	})
}
