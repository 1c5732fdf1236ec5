package snapshot

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/testing/disk"
)

// printedText collects the lines that a command shows.
type printedText struct {
	discardProgress
	strings.Builder
}

func (p *printedText) Stream(text string) { p.WriteString(text) }

func TestCommandsWarnOfLostReflinks(t *testing.T) {
	for name, command := range map[string]func(*world, api.Progress) error{
		"move": func(w *world, out api.Progress) error {
			return w.mover("c").VolumeMove(w.t.Context(), api.VolumeMoveRequest{Volumes: []string{"data", "wal"}, To: "b"}, out)
		},
		"restore": func(w *world, out api.Progress) error {
			must(w.t, w.copy(api.CopyOptions{To: "c"}))
			w.down.Store("a", true)
			return w.VolumeRestore(w.t.Context(), api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: "data"}, To: "b"}, out)
		},
	} {
		t.Run(name, func(t *testing.T) {
			large := disk.Ext4(t, "5G")
			small := disk.Ext4(t, "64M")
			inWorld(t, func(t *testing.T, w *world) {
				w.boot("a", large)
				w.boot("b", small)
				w.createBound("a")
				conversion, err := w.volumes("a").Arrivals.Convert("t1", "data", true)
				must(t, err)
				conversion.Vacate()
				must(t, conversion.Finish(t.Context()), conversion.Close())
				w.write("a", "2")
				w.pass(reconcileInterval)

				var out printedText
				must(t, command(w, &out))
				w.wantRows("b 2 2")
				text := out.String()
				if !strings.Contains(text, "\n    minictl volume reflinks enable data\n") || strings.Contains(text, "enable wal") {
					t.Errorf("want a warning about data alone, got:\n%s", text)
				}
			})
		})
	}
}
