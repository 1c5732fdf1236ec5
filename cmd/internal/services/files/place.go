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

// Place writes files into dir, a per-task directory that it backs with memory, and returns their bind mounts.
func Place(dir string, files []File) (mounts []mount.Mount, err error) {
	if len(files) == 0 {
		return nil, nil
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("write secrets and configs: %w", err), Remove(dir))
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

// inMemory creates dir and mounts a tmpfs on it, unless it is on one already, as below /run.
func inMemory(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return fmt.Errorf("statfs %s: %w", dir, err)
	}
	if fs.Type == unix.TMPFS_MAGIC {
		return nil
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=0700"); err != nil {
		return fmt.Errorf("mount a tmpfs at %s: %w", dir, err)
	}
	return nil
}

// Remove undoes Place. It is idempotent.
func Remove(dir string) error {
	err := unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) { // EINVAL: not a mount point
		return fmt.Errorf("unmount %s: %w", dir, err)
	}
	return os.RemoveAll(dir)
}
