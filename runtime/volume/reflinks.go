package volume

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/minictl/minictl/runtime/loopfs"
)

// Reflinks are copy-on-write clones of files. A volume with Reflinks has a file system of its own, an XFS in a file,
// which is mounted on <dir>/<name> for as long as the volume exists. Beneath that mount, _data is a symlink that leads
// nowhere. So nothing can take an unmounted volume for an empty one, or create its directory.
const (
	fileSystemsDir  = ".xfs" // has a file for each such volume. No volume can have this name
	unmountedTarget = "file-system/is/not/mounted"
)

// FileSystem returns the paths that a volume's own file system has, if there is one.
func (l *Local) FileSystem(name string) loopfs.FileSystem {
	return loopfs.FileSystem{File: filepath.Join(l.dir, fileSystemsDir, name), Dir: filepath.Join(l.dir, name)}
}

// FileSystems returns the file systems of all volumes, including those in transfers. A transfer is an operation, such
// as a move or a restore, that assembles a volume's new contents in a separate directory.
func (l *Local) FileSystems() (all []loopfs.FileSystem) {
	files, _ := os.ReadDir(filepath.Join(l.dir, fileSystemsDir)) // most hosts have none
	for _, file := range files {
		all = append(all, l.FileSystem(file.Name()))
	}
	return append(all, l.incomingFileSystems("")...)
}

// incomingFileSystems returns the file systems of a transfer, or of all transfers if the argument is empty.
func (l *Local) incomingFileSystems(transfer string) (all []loopfs.FileSystem) {
	transfers, _ := os.ReadDir(l.Incoming("").dir)
	for _, dir := range transfers {
		if transfer == "" || transfer == dir.Name() {
			all = append(all, l.Incoming(dir.Name()).FileSystems()...)
		}
	}
	return all
}

// CreateFileSystem covers the empty directory of a volume in a transfer with a new file system. A failure leaves the directory usable.
func (l *Local) CreateFileSystem(name string, size int64) (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, l.removeFileSystem(name))
		}
	}()

	own := l.FileSystem(name)
	if err := os.MkdirAll(filepath.Dir(own.File), 0o700); err != nil {
		return err
	}
	if err := own.Create(size); err != nil {
		return err
	}
	if err := own.Mount(); err != nil {
		return err
	}
	if _, err := l.Ensure(name); err != nil {
		return err
	}
	return errors.Join(os.Chmod(own.Dir, 0o701), l.Sync(name), syncDirs(filepath.Dir(own.File)))
}

func (l *Local) mountFileSystem(name string) error {
	own := l.FileSystem(name)
	var err error
	if l.Missing(name) && !own.IsMounted() {
		err = l.createMountPoint(name)
	}
	if err == nil {
		err = own.Mount()
	}
	if err != nil {
		return fmt.Errorf("the file system of volume %s is unavailable: %w", name, err)
	}
	return nil
}

func (l *Local) createMountPoint(name string) error {
	if err := os.MkdirAll(filepath.Join(l.dir, name), 0o701); err != nil {
		return err
	}
	return os.Symlink(unmountedTarget, l.Path(name))
}

// isBareMountPoint reports whether the dangling _data symlink is visible, which means that nothing is mounted.
func (l *Local) isBareMountPoint(name string) bool {
	target, _ := os.Readlink(l.Path(name))
	return target == unmountedTarget
}

// removeFileSystem deletes a volume's own file system, if it has one.
func (l *Local) removeFileSystem(name string) error {
	own := l.FileSystem(name)
	if !own.Exists() {
		return nil
	}
	if err := own.Unmount(); err != nil {
		return err
	}
	if err := os.Remove(own.File); err != nil {
		return err
	}
	return syncDirs(filepath.Dir(own.File))
}

// InstallFileSystem durably replaces a volume's contents with the file system that a transfer has made with
// CreateFileSystem and filled. It can be repeated after a crash, and leaves the volume unmounted.
func (l *Local) InstallFileSystem(transfer, name string) error {
	from := l.Incoming(transfer)
	assembled, own := from.FileSystem(name), l.FileSystem(name)
	if !assembled.Exists() {
		return syncDirs(filepath.Dir(own.File)) // the rename, which comes last, was done before a crash
	}
	if err := errors.Join(assembled.Unmount(), own.Unmount(), os.MkdirAll(filepath.Dir(own.File), 0o700)); err != nil {
		return err
	}

	// If the volume was a plain directory, its old contents go to the transfer's directory, and are removed with that.
	if !l.isBareMountPoint(name) {
		if err := ignoreGone(os.Rename(l.Path(name), from.Path(name)+".old")); err != nil {
			return err
		}
		if err := l.createMountPoint(name); err != nil {
			return err
		}
	}
	// The link at substitutePath says that the directory only stands in for a lost one, which is no longer true.
	if err := errors.Join(ignoreGone(os.Remove(l.substitutePath(name))), syncDirs(own.Dir, l.dir)); err != nil {
		return err
	}

	if err := os.Rename(assembled.File, own.File); err != nil {
		return err
	}
	return syncDirs(filepath.Dir(own.File))
}
