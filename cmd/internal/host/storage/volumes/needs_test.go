package volumes

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/containerd/errdefs"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/runtime/volume"
)

// needs is what the cluster answers.
type needs struct {
	volumes   []string
	successor string
	err       error
	onCheck   func() error // answers CheckUnbound
}

func (n *needs) Volume(_ context.Context, c volume.Instance) (bool, error) {
	return slices.Contains(n.volumes, c.Name), n.err
}

func (n *needs) Successor(context.Context, volume.Instance) (string, error) {
	return n.successor, n.err
}

func (n *needs) CheckUnbound(context.Context, volume.Instance) error {
	if n.onCheck != nil {
		return n.onCheck()
	}
	return nil
}

func (n *needs) CheckUnprotected(_ context.Context, _, creator string) error {
	if creator == "protected" {
		return errdefs.ErrConflict
	}
	return nil
}

func TestProtectedVolumeStays(t *testing.T) {
	v := open(t, t.TempDir())
	for _, stack := range []string{"protected", "other"} {
		_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: stack, Labels: map[string]string{api.LabelStack: stack}})
		must(t, err)
	}

	if err := v.Commands.VolumeRemove(t.Context(), "protected", true); !errdefs.IsConflict(err) {
		t.Errorf("its removal: %v", err)
	}
	report, err := v.Commands.VolumePrune(t.Context(), filters.Set{"all": {"true": true}})
	if err != nil || !slices.Equal(report.VolumesDeleted, []string{"other"}) {
		t.Errorf("a prune deletes %v: %v", report.VolumesDeleted, err)
	}
}

func TestRemoveRefusesABoundVolume(t *testing.T) {
	v := open(t, t.TempDir())
	_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: "data"})
	must(t, err)
	setMovedTo := func(host string) error {
		return v.table.amend(v.table.find("data"), func(r *volume.Volume) { r.MovedTo = host })
	}

	v.Commands.needs = &needs{onCheck: func() error { return errdefs.ErrConflict }}
	wantConflict(t, "rm", v.Commands.VolumeRemove(t.Context(), "data", false))
	wantConflict(t, "rm -f", v.Commands.VolumeRemove(t.Context(), "data", true))
	if _, err := v.Commands.VolumePrune(t.Context(), filters.Set{"all": {"true": true}}); err != nil || names(t, v, nil) != "data" {
		t.Errorf("prune: %v, and %q are left", err, names(t, v, nil))
	}

	v.Commands.needs = &needs{onCheck: func() error {
		return v.table.amend(v.table.find("data"), func(r *volume.Volume) { r.ID = volume.NextGeneration(r.Identity()) })
	}}
	wantConflict(t, "rm of a volume that is restored meanwhile", v.Commands.VolumeRemove(t.Context(), "data", true))

	v.Commands.needs = &needs{onCheck: func() error { return errdefs.ErrConflict }}
	must(t, setMovedTo("b"))
	must(t, v.Commands.VolumeRemove(t.Context(), "data", false))
}

func TestPruneSparesWhatIsNeeded(t *testing.T) {
	v, all := open(t, t.TempDir()), filters.Set{"all": {"true": true}}
	for _, name := range []string{"idle", "needed"} {
		_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: name})
		must(t, err)
	}

	v.Commands.needs = &needs{err: errdefs.ErrUnavailable}
	if _, err := v.Commands.VolumePrune(t.Context(), all); !errors.Is(err, errdefs.ErrUnavailable) ||
		names(t, v, nil) != "idle needed" {
		t.Errorf("without an answer: %v, and %q are left", err, names(t, v, nil))
	}

	v.Commands.needs = &needs{volumes: []string{"needed"}}
	if _, err := v.Commands.VolumePrune(t.Context(), all); err != nil || names(t, v, nil) != "needed" {
		t.Errorf("%v, and %q are left", err, names(t, v, nil))
	}
	must(t, v.Commands.VolumeRemove(t.Context(), "needed", false))
}

func TestPruneSparesProjectFolders(t *testing.T) {
	v := open(t, t.TempDir())
	_, err := v.Commands.VolumeCreate(t.Context(),
		mobyvolume.CreateRequest{Name: "folder", Labels: map[string]string{"io.minictl.deploy.filling": "{}"}})
	must(t, err)

	if _, err := v.Commands.VolumePrune(t.Context(), filters.Set{"all": {"true": true}}); err != nil ||
		names(t, v, nil) != "folder" {
		t.Errorf("%v, and %q are left", err, names(t, v, nil))
	}
}

func TestExportOfAnOldCopyTakesForce(t *testing.T) {
	v := open(t, t.TempDir())
	_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: "data"})
	must(t, err)

	v.Commands.needs = &needs{successor: "b"}
	wantConflict(t, "after service bind", export(t.Context(), v, "data", false, nil, io.Discard))

	warned := false
	v.Commands.needs = &needs{err: errdefs.ErrUnavailable}
	if err := export(t.Context(), v, "data", false, func(string) { warned = true },
		io.Discard); err != nil || !warned {
		t.Errorf("without an answer: %v, warned: %t", err, warned)
	}

	v.Commands.needs = &needs{}
	must(t, v.table.amend(v.table.find("data"), func(r *volume.Volume) { r.MovedTo = "b" }))
	wantConflict(t, "after a move", export(t.Context(), v, "data", false, nil, io.Discard))
	must(t, export(t.Context(), v, "data", true, nil, io.Discard))
}
