// Package volume implements docker's local volume driver: it validates options, manages the volumes' directories and
// mounts, and populates new volumes from images.
package volume

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

// Driver is the one driver's name.
const Driver = "local"

// AnonymousLabel is docker's label for volumes with a generated name.
const AnonymousLabel = container.AnonymousLabel

// nameChars is how docker writes the rule in its messages.
const nameChars = "[a-zA-Z0-9][a-zA-Z0-9_.-]"

// dataDir is the directory that containers see. fillDir stages an image's contents during Fill.
const (
	dataDir = "_data"
	fillDir = "_fill"
)

// Volume is the record that a host stores about one of its volumes. Several hosts can have unrelated volumes of one
// name, so a volume's data has an identity: a string that stays the same when the volume moves to another host.
type Volume struct {
	Name    string            `json:"name"`
	Created time.Time         `json:"created"`
	Labels  map[string]string `json:"labels,omitempty"`  // see APILabels
	Options map[string]string `json:"options,omitempty"` // docker's type, device and o; none: a plain directory
	// Manifest is set if the volume stands for a directory of a host, or for a path of a project.
	Manifest manifest.Manifest `json:"manifest,omitzero"`
	// ID is the data's identity. If it is empty, the identity is derived from Created.
	ID string `json:"id,omitempty"`
	// Reflinks is set if the volume has a file system of its own: an XFS in a file, on which files can be cloned
	// without copying their data. See Local.FileSystem.
	Reflinks bool `json:"reflinks,omitempty"`
	// History says which snapshots the data descends from. A snapshot is the volume's data saved at one instant, which
	// commands call a copy.
	History History `json:"history,omitzero"`
	// RevertedFrom is set if the data has gone back in time without a restore, as when the host's disk was rolled back.
	// It is the ID of the last snapshot before that, and is cleared when a user accepts the older data.
	RevertedFrom string `json:"revertedFrom,omitempty"`
	// Arrived is when a move or a restore brought the volume to this host, if that is known.
	Arrived time.Time `json:"arrived,omitzero"`
	// Substitute overrides the identity while another directory stands in for the original one, for example because
	// that was lost. So the new contents are not taken for the old data. See Local.Substitute.
	Substitute string `json:"-"`
	// Disowned is a random string that is set on a clone of a host. It is put before Substitute, so that the clone does
	// not share identities with the original host.
	Disowned string `json:"disowned,omitempty"`
	// Mark is an ID that is also stored in an extended attribute of the data's directory, if that is outside the
	// daemon's data root. Local.Look compares the two, to notice data that is missing or replaced.
	Mark string `json:"mark,omitempty"`
	// Unmounted is set while that directory is missing or an empty one is in its place, as when its disk is not
	// mounted.
	Unmounted bool `json:"-"`
	// System identifies the file system that the directory was on when it got its Mark.
	System string `json:"system,omitempty"`
	// Unused is set on a volume with the option device until the volume gets its Mark. If such a volume has neither, an
	// earlier version of minictl wrote the record.
	Unused bool `json:"unused,omitempty"`
	// MovedTo names the host that took the volume over.
	MovedTo string `json:"movedTo,omitempty"`
	// Superseded is set with MovedTo if the other host did not get the data by a move, but for example from a snapshot.
	// This host may have data that the other lacks.
	Superseded bool `json:"superseded,omitempty"`
	// Leftover is set with MovedTo, as soon as the data has been measured.
	Leftover Leftover `json:"leftover,omitzero"`
	// Handover is set until the host in MovedTo has confirmed the move.
	Handover Handover `json:"handover,omitzero"`
	// For is the container that the volume was created for. If that container's creation is interrupted, the volume is
	// removed.
	For string `json:"for,omitempty"`
	// Removing is set during removal, so that the next daemon can finish it.
	Removing bool `json:"removing,omitempty"`
}

// Handover holds the IDs of a move and of its target node, which knows whether the move took place.
type Handover struct {
	Move string `json:"move"`
	Node string `json:"node"`
}

// New returns the record of a volume that is created now. labels has the form of docker's API.
func New(name string, labels, options map[string]string) Volume {
	withoutManifest := manifest.Manifest{}.Labels(labels)
	return Volume{Name: name, Created: time.Now().UTC(), Labels: withoutManifest, Manifest: manifest.FromLabels(labels), Options: options}
}

// APILabels returns the labels that docker's API shows, which include the manifest.
func (v *Volume) APILabels() map[string]string { return v.Manifest.Labels(v.Labels) }

// Anonymous reports whether the volume's name was generated.
func (v *Volume) Anonymous() bool {
	_, ok := v.Labels[AnonymousLabel]
	return ok
}

// CheckName returns errdefs.ErrInvalidArgument, with docker's text, for an invalid volume name.
func CheckName(name string) error {
	if len(name) == 1 {
		return fmt.Errorf("volume name is too short, names should be at least two alphanumeric characters: %w", errdefs.ErrInvalidArgument)
	}

	ok := len(name) <= 255 // NAME_MAX
	for i, r := range name {
		alnum := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
		ok = ok && (alnum || i > 0 && strings.ContainsRune("_.-", r))
	}

	if !ok || name == "" {
		// Shorten a long name for the message, which has it twice.
		if len(name) > 128 {
			name = strings.ToValidUTF8(name[:128], "") + "…"
		}
		return fmt.Errorf("create %s: %q includes invalid characters for a local volume name, only %q are allowed. "+
			"If you intended to pass a host directory, use absolute path: %w", name, name, nameChars, errdefs.ErrInvalidArgument)
	}
	return nil
}

// Local stores volumes at <dir>/<name>/_data.
type Local struct{ dir string }

// NewLocal keeps volumes below dir, which need not exist yet.
func NewLocal(dir string) *Local { return &Local{dir} }

// Path returns the directory that containers see.
func (l *Local) Path(name string) string { return filepath.Join(l.dir, name, dataDir) }

// Ensure creates the volume's directory if it is missing, and reports whether it did.
func (l *Local) Ensure(name string) (made bool, err error) {
	// Only root may list the parent directory.
	if err := os.MkdirAll(filepath.Join(l.dir, name), 0o701); err != nil {
		return false, fmt.Errorf("make volume %s: %w", name, err)
	}
	err = os.Mkdir(l.Path(name), 0o755)
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("make volume %s: %w", name, err)
	}
	// Override the daemon's umask.
	return true, os.Chmod(l.Path(name), 0o755)
}

// Remove unmounts and deletes a volume. It is idempotent. It fails if anything else is mounted inside, so that it never
// deletes foreign data.
func (l *Local) Remove(v *Volume) error {
	if err := l.Unmount(v); err != nil {
		return fmt.Errorf("remove %s: %w", v.Name, err)
	}

	dir := filepath.Join(l.dir, v.Name)
	inside, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	if err != nil {
		return fmt.Errorf("remove %s: %w", v.Name, err)
	}
	if v.Reflinks {
		// The mount at dir is the volume's own file system, which is removed below.
		inside = slices.DeleteFunc(inside, func(m *mountinfo.Info) bool { return m.Mountpoint == dir })
	}
	if len(inside) > 0 {
		return fmt.Errorf("remove %s: something is mounted at %s: unmount it first: %w", v.Name, inside[0].Mountpoint, errdefs.ErrConflict)
	}

	if v.Reflinks {
		if err := errors.Join(l.FileSystem(v.Name).Unmount(), l.removeFileSystem(v.Name)); err != nil {
			return fmt.Errorf("remove %s: %w", v.Name, err)
		}
	}
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("remove %s: %w", v.Name, err)
	}

	// Otherwise a power cut could bring the files back without their record, and the next volume of that name would have them.
	if err := ignoreGone(syncDirs(l.dir)); err != nil {
		return fmt.Errorf("remove %s: %w", v.Name, err)
	}
	return nil
}

// RemoveStaging removes the staging directory of an interrupted Fill.
func (l *Local) RemoveStaging(name string) error {
	if err := os.RemoveAll(filepath.Join(l.dir, name, fillDir)); err != nil {
		return fmt.Errorf("tidy volume %s: %w", name, err)
	}
	return nil
}

// Empty reports whether the volume has no entries, or only an empty lost+found.
func (l *Local) Empty(name string) (bool, error) {
	is, err := empty(l.Path(name))
	if err != nil {
		return false, fmt.Errorf("read volume %s: %w", name, err)
	}
	return is, nil
}

func empty(dir string) (bool, error) {
	f, err := os.Open(dir)
	if err != nil {
		return false, err
	}
	defer f.Close()

	switch entries, err := f.ReadDir(2); { // two entries are enough to tell whether lost+found is the only one
	case errors.Is(err, io.EOF):
		return true, nil
	case len(entries) == 1 && entries[0].Name() == "lost+found" && entries[0].IsDir():
		return empty(filepath.Join(dir, "lost+found"))
	default:
		return false, err
	}
}

// Usage returns the total size of the volume's files in bytes, counting hard links once, as docker does. It returns -1
// (unknown) for a network file system, and the size of its own file system for a volume with Reflinks. It calls each
// for every file and directory, so that the caller can tell a slow walk from one that hangs.
func (l *Local) Usage(v *Volume, each func()) (size int64, err error) {
	if m, err := parse(v.Options); err == nil && m != nil && m.remote() {
		return -1, nil
	}
	if v.Reflinks {
		info, err := os.Stat(l.FileSystem(v.Name).File)
		if err != nil {
			return 0, err
		}
		return info.Size(), nil
	}
	return sum(l.Path(v.Name), each, func(st *unix.Stat_t) int64 { return st.Size })
}

// Allocated returns the disk space of the volume's files in bytes. Holes take none. each is as for Usage.
func (l *Local) Allocated(name string, each func()) (int64, error) {
	return AllocatedIn(l.Path(name), each)
}

// AllocatedIn is Local.Allocated for any directory.
func AllocatedIn(dir string, each func()) (int64, error) {
	// stat(2) counts blocks of 512 bytes on every file system.
	return sum(dir, each, func(st *unix.Stat_t) int64 { return st.Blocks * 512 })
}

func sum(dir string, each func(), measure func(*unix.Stat_t) int64) (size int64, err error) {
	seen := map[inode]bool{}
	err = Walk(dir, func(_ []byte, st *unix.Stat_t) error {
		each()
		if st.Mode&unix.S_IFMT == unix.S_IFDIR {
			return nil
		}

		if st.Nlink > 1 {
			id := inode{st.Dev, st.Ino}
			if seen[id] {
				return nil
			}
			seen[id] = true
		}

		size += measure(st)
		return nil
	})
	return size, err
}

// ignoreGone ignores files that were removed concurrently.
func ignoreGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
