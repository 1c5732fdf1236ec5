package files

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/mount"
	"golang.org/x/sys/unix"
)

// Place writes files into dir, a per-task directory that it backs with memory, and returns their bind mounts.
func Place(ctx context.Context, dir string, files []File) (mounts []mount.Mount, err error) {
	if len(files) == 0 {
		return nil, nil
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("write secrets and configs: %w", err), Remove(dir))
		}
	}()

	if err := inMemory(dir, slices.ContainsFunc(files, File.mayRun)); err != nil {
		return nil, err
	}

	for i, f := range files {
		at := filepath.Join(dir, strconv.Itoa(i))
		if err := write(ctx, at, f); err != nil {
			return nil, err
		}
		mounts = append(mounts, mount.Mount{Type: mount.TypeBind, Source: at, Target: f.Path, ReadOnly: true})
	}
	return mounts, nil
}

// mayRun reports whether the container may want to execute the file, or one in it.
func (f File) mayRun() bool { return f.Archive || f.Mode&0o111 != 0 }

func write(ctx context.Context, at string, f File) error {
	if f.Archive {
		return unpack(ctx, at, f.Content)
	}

	if err := os.WriteFile(at, f.Content, 0o600); err != nil {
		return err
	}
	if err := os.Chown(at, f.UID, f.GID); err != nil {
		return err
	}
	return os.Chmod(at, f.Mode)
}

// inMemory creates dir and mounts a tmpfs on it, unless it is on one already, as below /run. For programs that one must
// allow execution, which Debian's /run does not.
func inMemory(dir string, programs bool) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return fmt.Errorf("statfs %s: %w", dir, err)
	}
	if fs.Type == unix.TMPFS_MAGIC && (!programs || fs.Flags&unix.ST_NOEXEC == 0) {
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
