package snapshot

import (
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestHostWithTheOnlyCopyCannotLeave(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		leave := func() error { return w.CheckLeave(t.Context(), w.host("c")) }
		must(t, w.copy(api.CopyOptions{To: "c", Keep: 2}), leave())

		w.schedule(time.Minute, api.CopyOptions{})
		wantError(t, leave(), "minictl volume copy data b")
		must(t, w.copy(api.CopyOptions{To: "b"}), leave())

		w.schedule(time.Minute, api.CopyOptions{To: "c"})
		w.pass(4 * time.Minute) // the copy on b is no longer recent
		wantError(t, leave(), "minictl volume copy data b --every 1m")

		w.left.Store("a", true)
		wantError(t, leave(), "minictl volume restore data --to b")
	})
}

func TestHostWithACopyTakenByHandCannotLeave(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		leave := func() error { return w.CheckLeave(t.Context(), w.host("c")) }
		must(t, w.copy(api.CopyOptions{To: "c"}), w.copy(api.CopyOptions{To: "b"}))
		wantError(t, leave(), "minictl node evacuate c")
		must(t, w.handOver("c"), leave())

		t.Log("a host takes its own volumes along, and so their copies")
		w.create("c", "own")
		w.pass(time.Second)
		must(t, w.VolumeCopy(t.Context(), api.VolumeCopyRequest{Volume: "own", CopyOptions: api.CopyOptions{To: "c"}}, discardProgress{}), leave())
	})
}
