package volume

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// A transfer is an operation that brings volumes' data to this host, such as a move or a restore. The arguments named
// transfer are its ID. It assembles the data in a directory of its own, and then installs it with a rename.

// incomingDir holds contents that are not yet a volume's, at <transfer>/<name>/_data. No volume can have its name.
const incomingDir = ".incoming"

// Incoming returns the place where a transfer assembles its volumes.
func (l *Local) Incoming(transfer string) *Local {
	return NewLocal(filepath.Join(l.dir, incomingDir, transfer))
}

// RemoveIncoming removes what is left of a transfer, or of all transfers if the argument is empty.
func (l *Local) RemoveIncoming(transfer string) error {
	// A volume that binds a host directory is assembled near that directory. Only a symlink in the transfer's directory
	// leads there, so this comes first.
	if err := l.removeAssembledBeside(transfer); err != nil {
		return err
	}
	for _, assembled := range l.incomingFileSystems(transfer) {
		if err := assembled.Unmount(); err != nil {
			return err
		}
	}
	return os.RemoveAll(l.Incoming(transfer).dir)
}

// Installable reports whether Install can replace the volume's directory, which it cannot if a mount or symlink is involved.
func (l *Local) Installable(name string) bool {
	var home, st unix.Stat_t
	parent, err := filepath.EvalSymlinks(l.dir)
	if err != nil || unix.Stat(parent, &home) != nil {
		return false
	}

	dir := filepath.Join(parent, name)
	// A volume may have a file system of its own, in a file. That mount is no obstacle, because Install removes it.
	if l.FileSystem(name).IsMounted() {
		inside, err := mountinfo.GetMounts(mountinfo.PrefixFilter(filepath.Join(dir, dataDir)))
		return err == nil && len(inside) == 0
	}
	// Such a file system belongs here, but is not mounted. The volume can be replaced only if the file is gone.
	if l.isBareMountPoint(name) {
		return !l.FileSystem(name).Exists()
	}
	for _, p := range []string{dir, l.Path(name)} {
		if unix.Lstat(p, &st) == nil && (st.Dev != home.Dev || st.Mode&unix.S_IFMT != unix.S_IFDIR) {
			return false
		}
	}

	inside, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	return err == nil && len(inside) == 0
}

// Install durably replaces a volume's contents with the directory that a transfer has assembled. RemoveIncoming removes
// the former contents. Install can be repeated after a crash.
func (l *Local) Install(transfer, name string) error {
	// If the assembled directory is missing, an earlier call has renamed it already.
	if from := l.Incoming(transfer); !from.Missing(name) {
		if err := l.removeFileSystem(name); err != nil {
			return err
		}
		if err := os.MkdirAll(filepath.Join(l.dir, name), 0o701); err != nil {
			return err
		}
		if err := replace(l.Path(name), from.Path(name)); err != nil {
			return err
		}
	}

	// This link says that the directory only stands in for a lost one, which is no longer true.
	if err := ignoreGone(os.Remove(l.substitutePath(name))); err != nil {
		return err
	}
	return l.Sync(name)
}

// replace renames assembled to dir, after it has moved an existing dir to assembled+".old".
func replace(dir, assembled string) error {
	if err := ignoreGone(os.Rename(dir, assembled+".old")); err != nil {
		return err
	}
	return os.Rename(assembled, dir)
}

// Missing reports whether the volume's directory does not exist.
func (l *Local) Missing(name string) bool {
	_, err := os.Lstat(l.Path(name))
	return errors.Is(err, fs.ErrNotExist)
}

// Sync makes the existence of the volume's directory survive a power cut.
func (l *Local) Sync(name string) error {
	return syncDirs(l.Path(name), filepath.Join(l.dir, name), l.dir, filepath.Dir(l.dir))
}

func syncDirs(dirs ...string) error {
	for _, dir := range dirs {
		f, err := os.Open(dir)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}
