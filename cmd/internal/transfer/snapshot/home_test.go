package snapshot

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

func TestWorkerMayKeepCopiesOfABindMountAtHome(t *testing.T) {
	bind := &mount.VolumeOptions{
		Labels:       manifest.Manifest{Bind: manifest.BindCreate}.Labels(nil),
		DriverConfig: &mount.Driver{Options: container.DirectoryOptions("/srv/shop/data")},
	}
	for _, tt := range []struct {
		options     *mount.VolumeOptions
		constraints []string
		isForbidden bool
	}{
		{bind, []string{"node.hostname==a"}, false},
		{bind, []string{"node.hostname==a", "node.role==manager"}, true},
		{nil, []string{"node.hostname==a"}, true},
	} {
		db := &object.Service{}
		db.SetSpec(swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", VolumeOptions: tt.options}}},
			Placement:     &swarm.Placement{Constraints: tt.constraints},
		}})
		v := &view{View: transfer.View{
			Services: map[string]*object.Service{"db": db},
			Bindings: []*object.Binding{{Replica: object.Replica{Service: "db"}, Volume: "data", ID: "one"}},
		}}

		if got := v.serviceForbiddingCopies(object.Node{Worker: true}, v.Bindings) != nil; got != tt.isForbidden {
			t.Errorf("%+v: forbidden: %v", tt, got)
		}
	}
}

// A dry run must not pass where the restore is refused.
func TestPlanRefusesABindMountWithoutItsDirectory(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.editRecords("a", func(vol *volume.Volume) { vol.Manifest.Bind = manifest.BindCreate })
		w.pass(2 * reconcileInterval)
		must(t, w.copy(api.CopyOptions{}))

		_, err := w.planRestoreTo("b")
		wantError(t, err, "no service says where")
		wantError(t, w.restore(api.CopyRef{Volume: "data"}, "b"), "no service says where")
	})
}
