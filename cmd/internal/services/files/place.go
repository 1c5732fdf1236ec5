package files

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/moby/moby/api/types/mount"
	"golang.org/x/sys/unix"
)

// Place writes files below dir, which is one task's own and lies in memory from then on, and gives the mounts by which a
// container has them.
func Place(dir string, files []File) (mounts []mount.Mount, err error) {
	if len(files) == 0 {
		return nil, nil
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("lay down secrets and configs: %w", err), Remove(dir))
		}
	}()

	if err := inMemory(dir); err != nil {
		return nil, err
	}

	for i, f := range files {
		at := filepath.Join(dir, strconv.Itoa(i))
		if err := write(at, f); err != nil {
			return nil, err
		}
		mounts = append(mounts, mount.Mount{Type: mount.TypeBind, Source: at, Target: f.Path, ReadOnly: true})
	}
	return mounts, nil
}

func write(at string, f File) error {
	if err := os.WriteFile(at, f.Content, 0o600); err != nil {
		return err
	}
	if err := os.Chown(at, f.UID, f.GID); err != nil {
		return err
	}
	return os.Chmod(at, f.Mode)
}

// inMemory makes a folder that is on no disk. Below /run, where the daemon's is by default, it need not be mounted for that.
func inMemory(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return fmt.Errorf("look at %s: %w", dir, err)
	}
	if fs.Type == unix.TMPFS_MAGIC {
		return nil
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=0700"); err != nil {
		return fmt.Errorf("mount a tmpfs at %s: %w", dir, err)
	}
	return nil
}

// Remove ends what Place has laid down; nothing there is no error.
func Remove(dir string) error {
	err := unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) { // it was no mount
		return fmt.Errorf("unmount %s: %w", dir, err)
	}
	return os.RemoveAll(dir)
}
