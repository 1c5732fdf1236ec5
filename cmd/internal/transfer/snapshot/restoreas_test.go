package snapshot

import (
	"os"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// textProgress collects the lines that a user would read.
type textProgress struct {
	discardProgress
	text strings.Builder
}

func (p *textProgress) Stream(text string) { p.text.WriteString(text) }

func (w *world) restoreAs(name, to string) (output string, err error) {
	progress := &textProgress{}
	err = w.VolumeRestore(w.t.Context(), api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: "data"}, To: to, As: name}, progress)
	return progress.text.String(), err
}

func (w *world) wantFile(host, name, want string) {
	w.t.Helper()
	if rows, err := os.ReadFile(w.volumes(host).Storage.Path(name) + "/rows"); string(rows) != want {
		w.t.Errorf("%s on %s has %q, want %q: %v", name, host, rows, want, err)
	}
}

func TestRestoreAs(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{}))
		w.write("a", "2")

		output, err := w.restoreAs("rescue", "")
		must(t, err)
		w.pass(2 * reconcileInterval)
		w.wantRows("a 2 2")
		w.wantFile("a", "rescue", "1")
		if !strings.Contains(output, "minictl --node a run -d --name rescue -v rescue:/data postgres\n") {
			t.Errorf("the output does not say how to mount it: %s", output)
		}

		live, _ := w.volumes("a").Inventory.Instance("data")
		rescue, _ := w.volumes("a").Inventory.Instance("rescue")
		if volume.Lineage(rescue.ID) == volume.Lineage(live.ID) || rescue.Serial != 0 || len(w.copies()) != 1 {
			t.Errorf("the new volume %+v is related to %+v, or the copies have changed: %+v", rescue, live, w.copies())
		}
	})
}

func TestRestoreAsRefusals(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{}))
		w.write("a", "2")
		w.putService("node.hostname==a")

		for _, tt := range []struct{ name, to, want string }{
			{"data", "", "a has a volume data already"},
			{"wal", "b", "a has a volume wal already"},
			{"../up", "", "invalid characters"},
			{"rescue", "w", "it is a worker"},
		} {
			_, err := w.restoreAs(tt.name, tt.to)
			wantError(t, err, tt.want)
		}
		w.wantRows("a 2 2")

		// The target has the last word, because the name may have been taken since the plan.
		_, err := w.volumes("a").Arrivals.Create("restore1", volume.Volume{Name: "wal"}, 0)
		wantError(t, err, "has a volume wal already")
	})
}

func TestRestoreAsWhileTheHostIsDown(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		must(t, w.copy(api.CopyOptions{To: "b"}))
		w.down.Store("a", true)

		_, err := w.restoreAs("rescue", "")
		must(t, err)
		w.wantFile("b", "rescue", "1")
		w.wantRows("a 1 1")
	})
}

func TestRestoreAsQuotesItsCommand(t *testing.T) {
	for target, want := range map[string]string{
		"/my data":  "-v 'rescue:/my data' postgres",
		"/a;\x1b[m": `-v $'rescue:/a;\033[m' postgres`,
		"/a:b":      `--mount 'src=rescue,"dst=/a:b"' postgres`,
	} {
		if got := exampleFor(target, swarm.ContainerSpec{}); got != want {
			t.Errorf("%q: got %s, want %s", target, got, want)
		}
	}
}

func TestRestoreAsRunsTheServicesCommand(t *testing.T) {
	for want, spec := range map[string]swarm.ContainerSpec{
		"-v rescue:/d postgres serve /d":                      {Args: []string{"serve", "/d"}},
		"-v rescue:/d --entrypoint sh postgres -c 'serve /d'": {Command: []string{"sh", "-c"}, Args: []string{"serve /d"}},
	} {
		if got := exampleFor("/d", spec); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// exampleFor returns the exampleArguments for a service that mounts the volume at target.
func exampleFor(target string, spec swarm.ContainerSpec) string {
	spec.Image, spec.Mounts = "postgres", []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: target}}
	db := &object.Service{}
	db.Spec.TaskTemplate.ContainerSpec = &spec
	v := &view{}
	v.Services = map[string]*object.Service{"db": db}
	v.Bindings = []*object.Binding{{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "data"}}
	return v.exampleArguments("data", "rescue")
}
