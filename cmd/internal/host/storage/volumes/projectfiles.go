package volumes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/atomicfile"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/volume/manifest"
	"github.com/minictl/minictl/runtime/wait"
)

// This file brings a project's edits into the volume that stands for a relative mount; see api/projectfiles.go. One written file ends
// that for the whole volume, because the files of a database only make sense together.

// These files are beside a volume's data directory.
const (
	originalFile = "_original.json" // the filetree.Tree before the first update, for a rollback
	changeFile   = "_change.json"   // the filetree.Change of an update that may not be on disk completely
)

const (
	maxUpdatePause   = 30 * time.Second
	updateRetryDelay = 100 * time.Millisecond
)

// ProjectFiles finds out whether a volume still has the files that a deploy has put there.
type ProjectFiles struct {
	table   *table
	storage *Storage
}

// VolumeProjectFiles compares a volume with what deploys have put there.
func (p *ProjectFiles) VolumeProjectFiles(_ context.Context, name string) (api.ProjectFiles, error) {
	e := p.table.find(name)
	if e == nil {
		return api.ProjectFiles{}, notFound(name)
	}
	if err := p.storage.reach(e); err != nil {
		return api.ProjectFiles{}, err
	}
	state, _, err := p.readProjectFiles(e.record())
	if err == nil && len(e.record().Options) == 0 {
		state.Access, err = p.readAccess(e.record())
	}
	return state, err
}

// readAccess returns api.ProjectFiles.Access. It leaves out the paths that a container has removed.
func (p *ProjectFiles) readAccess(r *volume.Volume) (map[string]manifest.FileAccess, error) {
	root, err := os.OpenRoot(p.storage.Path(r.Name))
	if err != nil {
		return nil, err
	}
	defer root.Close()

	access := map[string]manifest.FileAccess{}
	for _, name := range append(slices.Collect(maps.Keys(r.Manifest.Access)), ".") {
		if info, err := root.Stat(name); err == nil {
			stat := info.Sys().(*syscall.Stat_t)
			access[name] = manifest.FileAccess{UID: int(stat.Uid), GID: int(stat.Gid), Mode: info.Mode().Perm()}
		}
	}
	return access, nil
}

// readProjectFiles is the one place that decides whether a volume was written to.
func (p *ProjectFiles) readProjectFiles(r *volume.Volume) (api.ProjectFiles, filetree.Tree, error) {
	recorded := r.Manifest
	state := api.ProjectFiles{Written: true, Deployed: recorded.Deployed, Original: cmp.Or(recorded.Original, recorded.Deployed)}
	if len(r.Options) > 0 {
		return state, nil, nil // no deploy has filled it
	}

	root, err := os.OpenRoot(p.storage.Path(r.Name))
	if err != nil {
		return state, nil, err
	}
	defer root.Close()
	tree, err := filetree.Read(root)
	if errors.Is(err, filetree.ErrUnsupported) || errors.Is(err, fs.ErrNotExist) { // the latter: a container has just removed a file
		return state, nil, nil
	}
	if err != nil {
		return state, nil, fmt.Errorf("read volume %s: %w", r.Name, err)
	}
	state.Current = tree.Digest()
	state.Names = tree.Files()
	state.Executables = tree.Executables()

	// A path that was missing or too large for a release has left only a Filling. Without that too, the volume began empty.
	filling := cmp.Or(recorded.Filling, &manifest.Filling{})
	if state.Deployed == "" && tree.Matches(*filling) {
		state.Deployed = state.Current
		state.Original = state.Current
	}

	change, wasInterrupted := loadJSON[filetree.Change](p.storage.beside(r.Name, changeFile))
	isHalfUpdated := wasInterrupted && recorded.RestoreID == "" && change.CanLeave(tree)
	if state.Current == state.Deployed || isHalfUpdated {
		state.Written = slices.ContainsFunc(tree.Files(), func(name string) bool { return isOpenForWriting(root, name) })
	}
	if recorded.RestoreID != "" && !state.Written {
		state.Written = true
		state.RestoreID = recorded.RestoreID
	}
	return state, tree, nil
}

// markRestored protects a volume's files from updates. The manifest of a copy matches its files, which would thus pass for outdated ones.
func markRestored(r *volume.Volume, restoreID string) {
	if r.Manifest.Deployed != "" || r.Manifest.Filling != nil {
		r.Manifest.RestoreID = restoreID
	}
}

// unmarkRestored lets a restored volume follow its project again, if a release has the same files or is meant to replace them.
func (u *FileUpdater) unmarkRestored(ctx context.Context, name string, files api.ProjectArchive) error {
	e := u.table.find(name)
	if e == nil || e.record().Manifest.RestoreID == "" {
		return nil
	}
	state, err := u.projectFiles.VolumeProjectFiles(ctx, name)
	if err != nil || state.RestoreID == "" {
		return err
	}

	wanted := state.Original
	if files.Data != nil {
		tree, err := filetree.FromArchive(files.Data)
		if err != nil {
			return err
		}
		wanted = tree.Digest()
	}
	if wanted != state.Current && !slices.Contains(files.ReplacesRestores, state.RestoreID) {
		return nil
	}

	return u.table.amend(e, func(r *volume.Volume) {
		if r.Manifest.RestoreID == state.RestoreID {
			r.Manifest.RestoreID = ""
		}
	})
}

// isOpenForWriting finds a file whose writes may still be in a process's memory. The kernel grants no read lease on such a file.
func isOpenForWriting(root *os.Root, name string) bool {
	file, err := root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return false // a link that leads nowhere
	}
	defer file.Close() // ends the lease
	_, err = unix.FcntlInt(file.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	return errors.Is(err, unix.EAGAIN)
}

// Freezer pauses containers.
type Freezer interface {
	// Freeze calls fn while the containers are frozen. fn's context ends when they are thawed, at the latest after limit.
	Freeze(ctx context.Context, ids []string, limit time.Duration, fn func(context.Context) error) (time.Duration, error)
}

// FileUpdater updates the volumes that stand for paths of projects.
type FileUpdater struct {
	table        *table
	storage      *Storage
	readings     *Readings
	projectFiles *ProjectFiles
	containers   Freezer

	mu sync.Mutex // serializes the updates, which go on after the volume's lock is released
}

// Update gives a volume the files that a release asks for. It leaves a volume alone that was written to.
func (u *FileUpdater) Update(ctx context.Context, name string, files api.ProjectArchive) error {
	if err := u.unmarkRestored(ctx, name, files); err != nil {
		return err
	}
	wanted, err := u.wantedFiles(name, files.Data)
	if err != nil || wanted == nil {
		return err
	}

	for {
		if err := u.tryUpdate(ctx, name, wanted); !errors.Is(err, ErrMounted) && !errors.Is(err, errWriterStarted) {
			return err
		}
		if !wait.Sleep(ctx, updateRetryDelay) {
			return ctx.Err()
		}
	}
}

// wantedFiles returns nil if the volume is to stay as it is.
func (u *FileUpdater) wantedFiles(name string, files []byte) (filetree.Tree, error) {
	if files != nil {
		tree, err := filetree.FromArchive(files)
		if len(tree) == 0 {
			return nil, err
		}
		return tree, nil
	}

	e := u.table.find(name)
	if e == nil || e.record().Manifest.Original == "" {
		return nil, nil
	}
	if err := u.storage.reach(e); err != nil {
		return nil, err
	}
	original, _ := loadJSON[filetree.Tree](u.storage.beside(name, originalFile))
	if original.Digest() != e.record().Manifest.Original {
		return nil, nil // the volume has come from another host
	}
	return original, nil
}

func (u *FileUpdater) tryUpdate(ctx context.Context, name string, wanted filetree.Tree) error {
	u.mu.Lock()
	defer u.mu.Unlock()

	reading, err := u.readings.Read(name)
	if err != nil {
		return err
	}
	defer reading.Close()

	// Most starts have nothing to update, and must not pause other containers.
	if change, _, err := u.planUpdate(reading.e, wanted); err != nil || change == nil {
		return err
	}

	readings := []*Reading{reading}
	writers := u.readings.Writers(readings)
	_, err = u.containers.Freeze(ctx, writers, maxUpdatePause, func(ctx context.Context) error {
		return u.readings.AtRest(readings, writers, func() error { return u.updateFiles(ctx, reading.e, wanted) })
	})
	if err != nil {
		return err
	}
	return u.finishUpdate(name)
}

// planUpdate returns no change if the volume is up to date, or was written to.
func (u *FileUpdater) planUpdate(e *entry, wanted filetree.Tree) (*filetree.Change, api.ProjectFiles, error) {
	state, current, err := u.projectFiles.readProjectFiles(e.record())
	if err != nil || state.Written {
		return nil, state, err
	}

	change := &filetree.Change{From: current, To: wanted}
	_, err = os.Stat(u.storage.beside(e.Name, changeFile))
	wasInterrupted := err == nil
	if change.IsEmpty() && !wasInterrupted {
		return nil, state, nil
	}
	return change, state, nil
}

// updateFiles checks and changes a volume whose writers are frozen. e.op must be held.
func (u *FileUpdater) updateFiles(ctx context.Context, e *entry, wanted filetree.Tree) error {
	const readOnly = false
	if err := u.table.admit(e, readOnly); err != nil {
		return err
	}
	change, state, err := u.planUpdate(e, wanted)
	if err != nil || change == nil {
		return err
	}

	if state.Current == state.Original {
		if err := saveJSON(u.storage.beside(e.Name, originalFile), change.From); err != nil {
			return err
		}
	}
	if err := saveJSON(u.storage.beside(e.Name, changeFile), change); err != nil {
		return err
	}
	err = u.table.update(e, func(r *volume.Volume) {
		r.Manifest.Original = state.Original
		r.Manifest.Deployed = wanted.Digest()
	})
	if err != nil {
		return err
	}

	root, err := os.OpenRoot(u.storage.Path(e.Name))
	if err != nil {
		return err
	}
	defer root.Close()
	return change.Apply(ctx, root)
}

// finishUpdate forgets a change once it is on disk.
func (u *FileUpdater) finishUpdate(name string) error {
	root, err := archive.Open(u.storage.Path(name))
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.Sync(); err != nil {
		return err
	}
	return os.RemoveAll(u.storage.beside(name, changeFile))
}

func (s *Storage) beside(name, file string) string {
	return filepath.Join(filepath.Dir(s.Path(name)), file)
}

func saveJSON[T any](file string, value T) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return atomicfile.Write(file, data)
}

func loadJSON[T any](file string) (value T, ok bool) {
	data, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(data, &value)
	}
	return value, err == nil
}
