package composefile

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
	rules "github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

// A bind mount can have x-copies too. The cluster copies only volumes, so all of the project's mounts of that directory go through a
// volume that binds it. The files stay where they are. If the project's folder is on no host, a relative mount is a volume already.

// readBindCopies reads the x-copies of bind mounts. Inactive services count, so that a profile does not change the others' mounts.
func (t *translation) readBindCopies() {
	t.app.Copies = slices.Clone(t.Copies)
	for name, s := range sorted(t.model.AllServices()) {
		for _, v := range s.Volumes {
			if value, has := v.Extensions[xcopies.Key]; has && v.Type == types.VolumeTypeBind && !xcopies.IsOff(value) {
				t.readBindCopy(name, v)
			}
		}
	}
}

func (t *translation) readBindCopy(service string, v types.ServiceVolumeConfig) {
	at := []string{"services", service, "volumes"}
	if v.ReadOnly {
		t.problems.refuse(at, "%s is read-only here: write %s on a mount that writes to it", v.Source, xcopies.Key)
		return
	}

	state := t.folder.knownState(t.folder.local(v.Source))
	isVolume := state == api.MountSync || state == api.MountData

	var name string
	switch {
	case absolute(v.Source):
		name = t.addCopiedDir(at, path.Clean(v.Source))
	case t.site.Folder != "" && !isVolume:
		name = t.addCopiedDir(at, path.Join(t.site.Folder, v.Source))
	default:
		name = t.folder.volumeName(t.folder.top(t.folder.local(v.Source)))
	}

	if !creates(v) {
		t.mustExist = append(t.mustExist, name)
	}

	_, isActive := t.model.Services[service]
	wish, problems := xcopies.Read(xcopies.Volume{Name: name, Unused: !isActive, Value: v.Extensions[xcopies.Key]})
	for _, wrong := range problems {
		t.problems.refuse(at, "%s of %s: %s", strings.Join(wrong.Path, "."), v.Source, wrong.Text)
	}

	// Services may share the mount through an anchor.
	if i := slices.IndexFunc(t.app.Copies, func(other xcopies.Wish) bool { return other.CopySchedule == wish.CopySchedule }); i >= 0 {
		t.app.Copies[i].Unused = t.app.Copies[i].Unused && wish.Unused
		return
	}
	t.app.Copies = append(t.app.Copies, wish)
}

// addCopiedDir returns the name of the volume for a directory of the host.
func (t *translation) addCopiedDir(at []string, dir string) string {
	isOnThisHost := t.site.Folder != ""
	if info, err := os.Stat(dir); isOnThisHost && err == nil && !info.IsDir() {
		t.problems.refuse(at, "%s is no directory, and cannot have %s: mount the directory that it is in", dir, xcopies.Key)
	}
	for _, other := range t.copiedDirs {
		if other != dir && (within(dir, other) || within(other, dir)) {
			t.problems.refuse(at, "%s and %s overlap: write %s only on the outer one", dir, other, xcopies.Key)
		}
	}

	t.copiedDirs = appendNew(t.copiedDirs, dir)
	return api.DirectoryVolumeName(t.Name, dir)
}

// mountCopiedDir mounts a path through the volume of the directory with x-copies that it is in, and reports whether there is one.
func (tr *mountTranslator) mountCopiedDir(v types.ServiceVolumeConfig, source string) bool {
	i := slices.IndexFunc(tr.copiedDirs, func(dir string) bool { return within(source, dir) })
	if i < 0 {
		return false
	}
	dir := tr.copiedDirs[i]
	if given := value(v.Bind); given.Propagation != "" || given.Recursive != "" {
		tr.report.refuse("volumes", "%s has %s, so its mounts can have neither propagation nor recursive", dir, xcopies.Key)
	}

	bind := manifest.BindCreate
	if slices.Contains(tr.mustExist, api.DirectoryVolumeName(tr.project.Name, dir)) {
		bind = manifest.BindExisting
	}
	labels := manifest.Manifest{Bind: bind}.Labels(nil)
	if source != dir && creates(v) {
		labels[rules.CreateSubpathLabel] = "true"
	}
	tr.mount(v, mount.Mount{Type: mount.TypeVolume, Source: api.DirectoryVolumeName(tr.project.Name, dir), VolumeOptions: &mount.VolumeOptions{
		NoCopy:       true,
		Subpath:      strings.TrimPrefix(source[len(dir):], "/"),
		Labels:       tr.project.labels(labels),
		DriverConfig: &mount.Driver{Name: "local", Options: escapeValues(rules.DirectoryOptions(dir))},
	}})
	return true
}
