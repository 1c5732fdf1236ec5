package composefile

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/checkout"
)

// A mount in the state api.MountHost is a path of the project's folder on the stack's home. A deploy from another folder does not change
// it, so this file finds out whether the two differ.

// maxCompared limits how much of a mount's archive a deploy reads. The mount may be a large directory of data.
const maxCompared = 16 << 20

// HomeMount is a mount in the state api.MountHost, whose path has files in a folder other than the home's.
type HomeMount struct {
	Path, Target string

	root       string // Path on this client
	files      []file
	isWritable bool
	origin     string // continues "Path ... "
	cures      string // the changes of the compose file that end a refusal
	isNew      bool   // the stack runs without it, so nothing suggests that the home has these files
}

// addHomeMount records a mount in the state api.MountHost, unless the home has these very files, or the user has chosen that state.
func (tr *mountTranslator) addHomeMount(source fileTree, v types.ServiceVolumeConfig) {
	f := tr.folder
	if f.isHomes() || f.given[f.top(source.root)] == api.MountHost {
		return
	}

	m := HomeMount{Path: f.written(source.root), Target: v.Target, root: source.root, isWritable: slices.Contains(f.live, source.root)}
	m.isNew = len(f.t.app.deployed) > 0 && !f.t.app.hasDeployedBind(path.Join(tr.site.Folder, v.Source))
	for _, file := range filesIn(source.root) {
		isHidden := slices.ContainsFunc(slices.Collect(maps.Keys(source.mountPoints)), func(point string) bool { return within(file.name, point) })
		isPlaceholder := file.Size() == 0 || isKeepFile(file.name) // such as an empty acme.json
		if file.Mode().IsRegular() && !isHidden && !isPlaceholder {
			m.files = append(m.files, file)
		}
	}

	upload := "add :ro to every mount of it"
	if !m.isWritable {
		upload = "give the mount " + keyMount + ": copy"
	}
	m.origin = "is that of " + tr.site.Folder + " on " + tr.site.Home + ", which gets nothing from this folder"
	m.cures = upload + " to upload it with each deploy; if this folder's does not matter, give the mount " + keyMount + ": host"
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

// HomeComparison is the result of HomeMount.Compare. Its zero value stands for a mount that no replica could show.
type HomeComparison struct {
	// differing has the files of this folder that the home lacks, or has with another content. The time is that of the last change
	// to the home's file, or else to the nearest directory above it.
	differing  map[string]time.Time
	isComplete bool
}

// Compare compares this folder's files with a replica's archive of the mount.
func (m HomeMount) Compare(ctx context.Context, archive io.Reader) HomeComparison {
	unseen, ignored := m.filesToCompare(ctx)
	maps.Copy(unseen, ignored)

	result := HomeComparison{differing: map[string]time.Time{}}
	dirTimes := map[string]time.Time{}
	limited := &io.LimitedReader{R: archive, N: maxCompared}
	entries := tar.NewReader(limited)
	for len(unseen) > 0 {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) && limited.N > 0 {
			break
		}
		if err != nil {
			return result
		}

		_, name, _ := strings.Cut(h.Name, "/") // the archive's root is named after the target
		name = path.Clean(name)
		if h.Typeflag == tar.TypeDir {
			dirTimes[name] = h.ModTime
		}
		local, isLocal := unseen[name]
		delete(unseen, name)
		if !isLocal || h.Typeflag == tar.TypeLink {
			continue
		}

		isSame, err := hasContent(local, h, entries)
		if err != nil {
			return result
		}
		if !isSame {
			result.differing[name] = h.ModTime
		}
	}

	for name := range unseen {
		dir := path.Dir(name)
		for dir != "." && dirTimes[dir].IsZero() {
			dir = path.Dir(dir)
		}
		result.differing[name] = dirTimes[dir]
	}
	result.isComplete = true
	return result
}

// filesToCompare returns the files that every checkout has, and those that git ignores, by name. In a writable mount, the latter are
// a developer's own data, and are left out.
func (m HomeMount) filesToCompare(ctx context.Context) (shared, ignored map[string]file) {
	byName := func(files []file) map[string]file {
		named := map[string]file{}
		for _, f := range files {
			named[f.name] = f
		}
		return named
	}

	sharedFiles, ignoredFiles := splitIgnored(ctx, m.root, m.files)
	if m.isWritable {
		ignoredFiles = nil
	}
	return byName(sharedFiles), byName(ignoredFiles)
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

// ReportHomeMount refuses the edits that a comparison has found, and warns of the differences that may be no edits. If the comparison
// is not complete, it refuses a mount that is new, read-only, or has been edited since the last deploy.
func (a *Application) ReportHomeMount(ctx context.Context, m HomeMount, comparison HomeComparison) {
	if comparison.isComplete && len(comparison.differing) == 0 {
		return
	}
	shared, ignored := m.filesToCompare(ctx)
	editedAt := m.editTimes(ctx, shared)

	var edited, unsure, undated []string
	for name, changedOnHome := range sorted(comparison.differing) {
		_, isShared := shared[name]
		switch {
		case !isShared:
			unsure = append(unsure, name)
		case m.isWritable && a.mayBeRewritten(editedAt[name], changedOnHome):
			unsure = append(unsure, name)
			if editedAt[name].IsZero() {
				undated = append(undated, name)
			}
		default:
			edited = append(edited, name)
		}
	}

	mayMissEdits := !comparison.isComplete && len(shared) > 0
	mustArrive := !m.isWritable || slices.ContainsFunc(slices.Collect(maps.Values(editedAt)), a.isSinceDeploy)
	advice := m.origin + ": change it there, or " + m.cures
	switch {
	case len(edited) > 0:
		a.refuse("the changes to %s do not arrive, because the mounted %s %s", someBelow(m.Path, edited), m.Path, advice)
	case mayMissEdits && m.isNew:
		a.refuse("the files in %s do not arrive, because the new mount %s", m.Path, advice)
	case mayMissEdits && mustArrive && len(a.deployed) > 0: // a stack without services cannot have a replica to ask
		a.refuse("changes to %s would go unnoticed, because it is too large to compare or no replica shows it. The mounted one %s: %s",
			m.Path, m.origin, m.cures)
	case len(undated) > 0 && checkout.HidesEdits(ctx, m.root, a.LastCommit):
		a.Doubts = append(a.Doubts, fmt.Sprintf("the server has another version of %s, and this shallow clone cannot tell whether you have "+
			"edited it: fetch the whole history. The mounted %s %s", someBelow(m.Path, undated), m.Path, advice))
	case len(unsure) > 0:
		a.AddUnapplied("the server has another version of %s, which stays. The mounted %s %s", someBelow(m.Path, unsure), m.Path, advice)
	case !comparison.isComplete && len(shared)+len(ignored) > 0:
		a.AddUnapplied("cannot tell whether %s is as on the server. The mounted one %s", m.Path, advice)
	}
}

// editTimes returns when somebody last changed each of the files. A committed file has only the time of its checkout, so its commit counts.
func (m HomeMount) editTimes(ctx context.Context, files map[string]file) map[string]time.Time {
	committed := checkout.CommitTimes(ctx, m.root)
	times := map[string]time.Time{}
	for name, f := range files {
		times[name] = f.ModTime()
		if at, isCommitted := committed[name]; isCommitted {
			times[name] = at
		}
	}
	return times
}

// mayBeRewritten reports whether the home's file has changed since the last edit of this folder's, so that a service may have done it.
// An edit since the running release is one that the user wants deployed, whatever the home's file has become.
func (a *Application) mayBeRewritten(edited, changedOnHome time.Time) bool {
	return !a.isSinceDeploy(edited) && changedOnHome.After(edited.Add(time.Second)) // an archive has whole seconds
}

func (a *Application) isSinceDeploy(edited time.Time) bool {
	return !a.LastDeployed.IsZero() && edited.After(a.LastDeployed)
}
