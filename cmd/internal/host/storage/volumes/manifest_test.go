package volumes

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

func TestManifestIsLabelsOnlyInTheAPI(t *testing.T) {
	v := open(t, t.TempDir())
	labels := map[string]string{"team": "shop", "io.minictl.deploy.files": "sha256:1"}
	_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: "created", Labels: labels})
	must(t, err)
	var archive bytes.Buffer
	must(t, export(t.Context(), v, "created", true, nil, &archive))
	must(t, v.Commands.VolumeImport(t.Context(), "imported", labels, &archive))

	listed, err := v.Commands.VolumeList(t.Context(), filters.Set{"label": {"io.minictl.deploy.files": true}})
	if err != nil || len(listed) != 2 {
		t.Fatalf("the filter finds %v: %v", listed, err)
	}
	for _, shown := range listed {
		record := v.table.find(shown.Name).record()
		if !maps.Equal(shown.Labels, labels) || len(record.Labels) != 1 || record.Manifest.Deployed != "sha256:1" {
			t.Errorf("%+v is shown with %v", record, shown.Labels)
		}
	}

	spared := filters.Set{"all": {"true": true}, "label!": {"io.minictl.deploy.files": true}}
	if report, err := v.Commands.VolumePrune(t.Context(), spared); err != nil || len(report.VolumesDeleted) > 0 {
		t.Errorf("prune has removed %v: %v", report.VolumesDeleted, err)
	}
}

func TestMountBringsItsManifestAndSubpath(t *testing.T) {
	v := open(t, t.TempDir())
	options := &mount.VolumeOptions{Subpath: "a", Labels: map[string]string{"io.minictl.bind": "create", container.CreateSubpathLabel: "true"}}
	requested := mount.Mount{Type: mount.TypeVolume, Source: "dir", Target: "/d", VolumeOptions: options}
	mounts, err := container.Mounts(&mobycontainer.HostConfig{Mounts: []mount.Mount{requested}})
	must(t, err)
	must(t, v.Lifecycle.Take(&container.Spec{ID: "web", Mounts: mounts}, &undo.Steps{}))
	if got := v.table.find("dir").record().Manifest; got.Bind != manifest.BindCreate {
		t.Errorf("the manifest is %+v", got)
	}

	v.Storage.createSubpath(mounts[0])
	_, err = os.Stat(filepath.Join(v.Storage.Path("dir"), "a"))
	must(t, err)
}

// The upgrade leaves the labels in the record.
func TestManifestHidesOutdatedLabels(t *testing.T) {
	c := newConfVolume(t)
	c.must(c.volumes.table.amend(c.volumes.table.find("conf"), func(r *volume.Volume) {
		r.Manifest.RestoreID = "first"
		r.Labels = r.APILabels()
	}))
	c.update(c.archive("1"), "1")
	c.update(c.archive("2"), "2")
	c.takeCopy()("second")
	c.update(c.archive("2"), "2")

	shown, err := c.volumes.Commands.VolumeInspect(t.Context(), "conf")
	c.must(err)
	wanted := filetree.Tree{"app.conf": {Data: []byte("2")}}.Digest()
	if got := manifest.FromLabels(shown.Labels); got.RestoreID != "" || got.Deployed != wanted {
		t.Errorf("the labels are %v", shown.Labels)
	}
}

// A path that was too large for a release may have shrunk since.
func TestVolumeWithOnlyAFillingFollowsEdits(t *testing.T) {
	hash := sha256.New()
	filetree.WriteSumHeader(hash, "app.conf", 1, 0o600)
	fmt.Fprint(hash, "1")
	filling := &manifest.Filling{Parts: map[string]manifest.Sums{"app.conf": {Full: fmt.Sprintf("%.8x", hash.Sum(nil))}}, Depth: 1}

	for present, want := range map[string]string{"1": "2", "x": "x"} {
		c := newConfVolume(t)
		c.must(c.volumes.table.amend(c.volumes.table.find("conf"), func(r *volume.Volume) { r.Manifest = manifest.Manifest{Filling: filling} }))
		c.must(os.WriteFile(c.file, []byte(present), 0o600))
		c.update(c.archive("2"), want)
	}
}
