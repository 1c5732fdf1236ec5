package snapshot

import (
	"bytes"
	"io"
	"os"
	"testing"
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
