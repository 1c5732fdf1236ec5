package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/container"
)

// subpathsDir returns where the parts of volumes that a container mounts are bound until it has them.
func (mt *mounter) subpathsDir(id string) string {
	return filepath.Join(mt.execRoot, "subpaths", state.ShortID(id))
}

// pinSubpath binds a volume's subpath to a place that no container can change, and returns that. Given the path itself,
// runc would follow a symlink that another user of the volume has put there meanwhile. Call unpinSubpaths afterwards.
func (mt *mounter) pinSubpath(id string, index int, m container.Mount) (string, error) {
	root, err := os.Open(mt.volumes.Storage.Path(m.Name))
	if err != nil {
		return "", err
	}
	defer root.Close()

	fd, err := archive.Openat2(int(root.Fd()), m.Subpath, unix.OpenHow{
		Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_MAGICLINKS,
	})
	switch {
	case errors.Is(err, unix.EXDEV):
		return "", apierror.Invalid("cannot access path %s in volume %s: it leads out of the volume", m.Subpath, m.Name)
	case err != nil:
		return "", apierror.Invalid("cannot access path %s in volume %s: %v", m.Subpath, m.Name, err)
	}
	defer unix.Close(fd)

	at := filepath.Join(mt.subpathsDir(id), strconv.Itoa(index))
	if err := bindAt(at, "/proc/self/fd/"+strconv.Itoa(fd)); err != nil {
		return "", fmt.Errorf("mount %s of volume %s: %w", m.Subpath, m.Name, err)
	}
	return at, nil
}

// bindAt makes a mount point of the source's kind, and binds the source there.
func bindAt(at, source string) error {
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(at), 0o700); err != nil {
		return err
	}

	if info.IsDir() {
		err = os.Mkdir(at, 0o700)
	} else {
		err = unix.Mknod(at, unix.S_IFREG|0o600, 0)
	}
	if err != nil {
		return err
	}
	return unix.Mount(source, at, "", unix.MS_BIND, "")
}

// unpinSubpaths undoes pinSubpath. A container that has the mounts keeps them.
func (mt *mounter) unpinSubpaths(id string) {
	dir := mt.subpathsDir(id)
	pinned, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}

	for _, entry := range pinned {
		at := filepath.Join(dir, entry.Name())
		_ = unix.Unmount(at, unix.MNT_DETACH) // if it is still mounted, Remove says so
		err = errors.Join(err, os.Remove(at))
	}
	if err = errors.Join(err, os.Remove(dir)); err != nil {
		mt.log.Error("unmount the subpaths of volumes", "container", id, "err", err)
	}
}
