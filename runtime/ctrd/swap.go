package ctrd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// LayerInode returns the inode number of a container's writable layer. The number follows the files through SwapLayers, so
// a caller that has stored it can tell after a crash whether the swap has happened.
func (r *Runtime) LayerInode(ctx context.Context, id string) (uint64, error) {
	dir, _, err := r.layerDir(ctx, id)
	if err != nil {
		return 0, err
	}

	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return 0, fmt.Errorf("stat layer %s: %w", dir, err)
	}
	return stat.Ino, nil
}

// SwapLayers atomically exchanges the writable layers of two containers. Both must be of one image, and neither may run.
func (r *Runtime) SwapLayers(ctx context.Context, a, b string) error {
	dirA, typeA, errA := r.layerDir(ctx, a)
	dirB, typeB, errB := r.layerDir(ctx, b)
	if err := errors.Join(errA, errB); err != nil {
		return err
	}
	if typeA != typeB {
		return errors.New("swap layers: the containers have different storage drivers")
	}

	if err := unix.Renameat2(unix.AT_FDCWD, dirA, unix.AT_FDCWD, dirB, unix.RENAME_EXCHANGE); err != nil {
		return fmt.Errorf("swap layers %s and %s: %w", dirA, dirB, err)
	}
	return errors.Join(syncParent(dirA), syncParent(dirB))
}

// layerDir returns the directory of a container's writable layer, and the type of the mount that uses it.
func (r *Runtime) layerDir(ctx context.Context, id string) (dir, mountType string, err error) {
	mounts, err := r.snapshotterOf(ctx, id).Mounts(r.ctx(ctx), id)
	if err != nil {
		return "", "", fmt.Errorf("find the layer of container %.12s: %w", id, err)
	}
	// With overlayfs the layer is the upper directory. Otherwise it is the source of a bind mount.
	return cmp.Or(upperDir(mounts), mounts[0].Source), mounts[0].Type, nil
}

func syncParent(path string) error {
	parent, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer parent.Close()
	return parent.Sync()
}
