package composefile

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// A mount in the state MountHost is a path of the project's folder on the stack's home. A deploy from another folder does not change
// it, so this file finds out whether the two differ.

// maxCompared limits how much of a mount's archive a deploy reads. The mount may be a large directory of data.
const maxCompared = 16 << 20

// HomeMount is a mount in the state MountHost, whose path has files in a folder other than the home's.
type HomeMount struct {
	Path, Target string

	files  map[string]file // this folder's, by their names below Path
	advice string          // continues "Path ... "
	isNew  bool            // the stack runs without it, so nothing suggests that the home has these files
}

// addHomeMount records a mount in the state MountHost, unless the home has these very files, or the user has chosen that state.
func (tr *mountTranslator) addHomeMount(source fileTree, v types.ServiceVolumeConfig) {
	f := tr.folder
	if f.isHomes() || f.given[f.top(source.root)] == MountHost {
		return
	}

	m := HomeMount{Path: f.written(source.root), Target: v.Target, files: map[string]file{}}
	m.isNew = len(f.t.app.deployed) > 0 && !f.t.app.hasDeployedBind(path.Join(tr.site.Folder, v.Source))
	for _, file := range filesIn(source.root) {
		isHidden := slices.ContainsFunc(slices.Collect(maps.Keys(source.mountPoints)), func(point string) bool { return within(file.name, point) })
		if file.Mode().IsRegular() && !isHidden && !isKeepFile(file.name) {
			m.files[file.name] = file
		}
	}

	upload := "add :ro to every mount of it"
	if !slices.Contains(f.live, source.root) {
		upload = "give the mount " + keyMount + ": copy"
	}
	m.advice = "is that of " + tr.site.Folder + " on " + tr.site.Home + ", which gets nothing from this folder: change it there, or " +
		upload + " to upload it with each deploy; if this folder's does not matter, give the mount " + keyMount + ": host"
	if len(m.files) > 0 {
		tr.needs.homeMounts = append(tr.needs.homeMounts, m)
	}
}

// hasDeployedBind reports whether the stack's services already mount a path of a host, or a directory above it.
func (a *Application) hasDeployedBind(source string) bool {
	for _, spec := range a.deployed {
		for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
			device := value(value(m.VolumeOptions).DriverConfig).Options["device"] // of a bind mount that has copies
			if mounted := cmp.Or(device, m.Source); path.IsAbs(mounted) && within(escape(source), mounted) {
				return true
			}
		}
	}
	return false
}

// Differing returns the files of this folder that are missing from a replica's archive of the mount, or have another content there.
// isComplete is false if it could not compare all of them.
func (m HomeMount) Differing(archive io.Reader) (names []string, isComplete bool) {
	unseen := maps.Clone(m.files)
	limited := &io.LimitedReader{R: archive, N: maxCompared}
	entries := tar.NewReader(limited)
	for len(unseen) > 0 {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) && limited.N > 0 {
			names = slices.AppendSeq(names, maps.Keys(unseen))
			break
		}
		if err != nil {
			return names, false
		}

		_, name, _ := strings.Cut(h.Name, "/") // the archive's root is named after the target
		name = path.Clean(name)
		local, isLocal := unseen[name]
		delete(unseen, name)
		if !isLocal || h.Typeflag == tar.TypeLink {
			continue
		}

		isSame, err := hasContent(local, h, entries)
		if err != nil {
			return names, false
		}
		if !isSame {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, true
}

func hasContent(local file, h *tar.Header, content io.Reader) (bool, error) {
	if h.Size != local.Size() {
		return false, nil
	}
	theirs, err := io.ReadAll(content)
	if err != nil {
		return false, err
	}
	ours, err := os.ReadFile(local.at)
	return bytes.Equal(ours, theirs), err
}

// ReportHomeMount refuses the results of Differing. If those are not complete, it warns, or refuses a new mount.
func (a *Application) ReportHomeMount(m HomeMount, differing []string, isComplete bool) {
	switch {
	case len(differing) > 0:
		a.refuse("the changes to %s do not arrive, because the mounted %s %s", someBelow(m.Path, differing), m.Path, m.advice)
	case !isComplete && m.isNew:
		a.refuse("the files in %s do not arrive, because the new mount %s", m.Path, m.advice)
	case !isComplete:
		a.AddUnapplied("cannot tell whether %s is as on the server. The mounted one %s", m.Path, m.advice)
	}
}
