package volumes

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// restart returns what the next daemon makes of a host's volumes, if no container is left.
func restart(t *testing.T, v *Volumes) *Volumes {
	t.Helper()
	must(t, v.table.db.Close())
	v = open(t, filepath.Dir(v.Storage.dir))
	must(t, v.Restore(nil))
	v.Sweep(func(string) bool { return false })
	return v
}

func wantConflict(t *testing.T, what string, err error) {
	t.Helper()
	if !errdefs.IsConflict(err) {
		t.Errorf("%s: %v, want a conflict", what, err)
	}
}

func TestDeparture(t *testing.T) {
	v, c := withData(t, t.TempDir()), user("c", false, "data")
	d, err := v.Departures.Depart("data", "b")
	must(t, err)
	_, err = v.Departures.Depart("data", "c")
	wantConflict(t, "a second move", err)
	wantConflict(t, "rm while moving", v.Commands.VolumeRemove(t.Context(), "data", true))

	copied, err := v.Mounter.Borrow(c)
	if must(t, err); d.Freeze() {
		t.Error("idle during a cp")
	}
	copied()
	wantConflict(t, "mount while frozen", v.Mounter.Mount(c))

	h := volume.Handover{Move: "m1", Node: "b"}
	must(t, d.Retire("b", h))
	v = restart(t, v)
	wantConflict(t, "mount when retired", v.Mounter.Mount(c))
	wantConflict(t, "rm before the outcome is known", v.Commands.VolumeRemove(t.Context(), "data", true))
	must(t, export(t.Context(), v, "data", true, nil, io.Discard))

	must(t, v.Departures.Resolve(h, Declined), v.Mounter.Mount(c))
}

func TestArrival(t *testing.T) {
	from, to := withData(t, t.TempDir()), open(t, t.TempDir())
	d, err := from.Departures.Depart("data", "b")
	var pass bytes.Buffer
	must(t, err, d.Send(t.Context(), &pass, func(int) {}))
	defer d.Close()
	records := []volume.Volume{d.Record()}

	_, err = withData(t, t.TempDir()).Arrivals.Expect("m1", "a", records, 0)
	wantConflict(t, "onto other data", err)
	_, err = to.Arrivals.Expect("m1", "a", records, 1<<60)
	wantConflict(t, "onto a small disk", err)

	receive := func(id string) *Arrival {
		a, err := to.Arrivals.Expect(id, "a", records, 0)
		must(t, err)
		must(t, a.Receive(t.Context(), "data", func(context.Context) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(pass.Bytes())), nil
		}))
		return a
	}

	a := receive("m2")
	wantConflict(t, "create while arriving", to.Lifecycle.Take(user("c", false, "data"), &undo.Steps{}))
	must(t, a.End())
	wantConflict(t, "a late commit", a.Commit())
	if len(to.Inventory.Instances()) > 0 {
		t.Errorf("without a commit: %v", to.Inventory.Instances())
	}

	must(t, receive("m3").Commit())
	if to = restart(t, to); !slices.Equal(to.Inventory.Instances(), from.Inventory.Instances()) {
		t.Errorf("%v, want %v", to.Inventory.Instances(), from.Inventory.Instances())
	}

	must(t, to.Commands.VolumeRemove(t.Context(), "data", false))
	for id, want := range map[string]bool{"m2": false, "m3": true} {
		if got, err := to.Arrivals.Arrived(id); err != nil || got != want {
			t.Errorf("%s arrived: %t, %v", id, got, err)
		}
	}
}

func TestLostDirectoryIsOtherData(t *testing.T) {
	v := withData(t, t.TempDir())
	before := v.Inventory.Instances()
	disk := v.Storage.dir + ".away"
	must(t, os.Rename(v.Storage.dir, disk))

	v = restart(t, v)
	after := v.Inventory.Instances()
	if v = restart(t, v); slices.Equal(before, after) || !slices.Equal(after, v.Inventory.Instances()) {
		t.Errorf("%v, then %v: want one change", before, after)
	}

	must(t, os.RemoveAll(v.Storage.dir), os.Rename(disk, v.Storage.dir))
	if back := restart(t, v).Inventory.Instances(); !slices.Equal(before, back) {
		t.Errorf("%v with the disk back, want %v", back, before)
	}
}

func TestExportDoesNotDelayAMove(t *testing.T) {
	v := withData(t, t.TempDir())
	r, w := io.Pipe()
	go func() { w.CloseWithError(export(t.Context(), v, "data", true, nil, w)) }()
	_, err := r.Read(make([]byte, 1))
	must(t, err)
	wantConflict(t, "rm during an export", v.Commands.VolumeRemove(t.Context(), "data", true))

	d, err := v.Departures.Depart("data", "b")
	if must(t, err); !d.Freeze() {
		t.Error("the move waits")
	}
	_, err = io.ReadAll(r)
	must(t, err)
}

// Neither a failed create nor a container's lost record takes a volume that has been used.
func TestUsedVolumeOutlivesItsCreator(t *testing.T) {
	v := open(t, t.TempDir())
	var failed undo.Steps
	must(t, v.Lifecycle.Take(user("c1", false, "shared"), &failed),
		v.Lifecycle.Take(user("c2", false, "shared"), &undo.Steps{}))
	v.Lifecycle.Drop(user("c2", false, "shared"), container.Status{})
	failed.Run(t.Context())

	must(t, v.Lifecycle.Take(user("c3", false, "ran"), &undo.Steps{}), v.Mounter.Mount(user("c3", false, "ran")))
	if got := names(t, restart(t, v), nil); got != "ran shared" {
		t.Error(got)
	}
}

func TestDirectoryLostUnderTheDaemon(t *testing.T) {
	v := withData(t, t.TempDir())
	before := v.Inventory.Instances()
	must(t, os.Remove(v.Storage.Path("data")))

	wantConflict(t, "mount", v.Mounter.Mount(user("c", false, "data")))
	if slices.Equal(before, v.Inventory.Instances()) {
		t.Error("the empty directory passes for the data")
	}
}

func TestPruneSparesAnOldCopy(t *testing.T) {
	v := withData(t, t.TempDir())
	d, err := v.Departures.Depart("data", "b")
	must(t, err, d.Retire("b", volume.Handover{}))
	d.Close()

	_, err = v.Commands.VolumePrune(t.Context(), filters.Set{"all": {"true": true}})
	must(t, err, v.Commands.VolumeRemove(t.Context(), "data", false))
}
