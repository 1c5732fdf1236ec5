package files

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
)

// Images mounts the files of images.
type Images interface {
	// Mount fetches an image if necessary, and mounts it read-only at a new directory.
	Mount(ctx context.Context, ref, dir string) error
	Unmount(ctx context.Context, dir string) error
}

// imagePrefix begins the names of the mount points in a task's directory.
const imagePrefix = "image-"

// mountImages mounts the images among a task's mounts in dir, and returns the bind mounts that stand for them.
func mountImages(ctx context.Context, images Images, dir string, all []mount.Mount) (binds []mount.Mount, _ error) {
	for i, m := range all {
		if m.Type != mount.TypeImage {
			continue
		}
		root := filepath.Join(dir, imagePrefix+strconv.Itoa(i))
		if err := images.Mount(ctx, m.Source, root); err != nil {
			return nil, fmt.Errorf("get the files for %s: %w", m.Target, err)
		}

		source, err := pathInImage(root, m.ImageOptions)
		if err != nil {
			return nil, fmt.Errorf("get the files for %s: %w", m.Target, err)
		}
		binds = append(binds, mount.Mount{Type: mount.TypeBind, Source: source, Target: m.Target, ReadOnly: true})
	}
	return binds, nil
}

// pathInImage returns a mount's subpath below root. A link in the image must not lead to the host's files.
func pathInImage(root string, options *mount.ImageOptions) (string, error) {
	if options == nil || options.Subpath == "" {
		return root, nil
	}

	root, err := filepath.EvalSymlinks(root)
	if err != nil {
		return "", err
	}
	source := filepath.Join(root, options.Subpath)
	if resolved, err := filepath.EvalSymlinks(source); err != nil || resolved != source || !filepath.IsLocal(options.Subpath) {
		return "", fmt.Errorf("the image has no file or directory %s: %w", options.Subpath, errdefs.ErrInvalidArgument)
	}
	return source, nil
}

func unmountImages(images Images, dir string) error {
	entries, _ := os.ReadDir(dir) // most tasks have no directory
	var errs []error
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), imagePrefix) {
			errs = append(errs, images.Unmount(context.Background(), filepath.Join(dir, entry.Name())))
		}
	}
	return errors.Join(errs...)
}
