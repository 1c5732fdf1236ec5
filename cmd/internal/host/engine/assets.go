package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/container"
)

// AddAssets copies some directories of an image into the writable layer of a stopped container, even if that is read-only to its
// processes. The container's own files stay as they are.
func (cr *Creator) AddAssets(ctx context.Context, id, image string, dirs []string) error {
	c, err := cr.containers.Find(id)
	if err != nil {
		return err
	}
	c.Op.Lock()
	defer c.Op.Unlock()
	if c.Removed() || c.Status().Running() {
		return apierror.Conflict("container %.12s has been changed meanwhile", id)
	}

	c.Pristine.Store(false)
	spec := c.Spec()
	return cr.withImageRoot(ctx, image, func(source *archive.Root) error {
		return cr.withLayerRoot(ctx, spec.ID, func(target *archive.Root) error {
			var errs []error
			for _, dir := range dirs {
				if err := copyAssets(ctx, &spec, source, target, dir); err != nil {
					errs = append(errs, fmt.Errorf("%s: %w", dir, err))
				}
			}
			return errors.Join(errs...)
		})
	})
}

func copyAssets(ctx context.Context, spec *container.Spec, source, target *archive.Root, dir string) error {
	for _, m := range spec.Mounts {
		if strings.HasPrefix(dir+"/", m.Target+"/") {
			return fmt.Errorf("the mount at %s hides that directory", m.Target)
		}
	}

	// The final slash follows a symlink, such as one to the current build.
	if _, err := target.Stat(dir + "/"); errors.Is(err, fs.ErrNotExist) {
		return errors.New("the new image has no such directory")
	}
	if _, err := source.Stat(dir + "/"); errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	reader, writer := io.Pipe()
	packed := make(chan struct{})
	go func() {
		defer close(packed)
		writer.CloseWithError(source.Pack(ctx, writer, dir+"/", archive.PackOptions{}))
	}()

	err := target.Unpack(ctx, reader, dir, archive.UnpackOptions{KeepExisting: true})
	reader.Close()
	<-packed
	return err
}

// withImageRoot calls fn with an image's files, in a layer that exists only for the call. After a crash, Restorer.Sweep removes it.
func (cr *Creator) withImageRoot(ctx context.Context, ref string, fn func(*archive.Root) error) error {
	img, err := cr.images.Image(ctx, ref)
	if err != nil {
		return err
	}

	id := state.NewID()
	defer func() {
		ctx, cancel := undo.Detach(ctx)
		defer cancel()
		_ = cr.runtime.Remove(ctx, id) // the next daemon's sweep tries again
	}()
	if err := cr.runtime.Create(ctx, id, img.ID, nil); err != nil {
		return err
	}
	return cr.withLayerRoot(ctx, id, fn)
}

// withLayerRoot calls fn with the files of a stopped container, without its mounts.
func (cr *Creator) withLayerRoot(ctx context.Context, id string, fn func(*archive.Root) error) error {
	return cr.files.RootFS(ctx, id, func(dir string) error {
		root, err := archive.Open(dir)
		if err != nil {
			return err
		}
		defer root.Close()
		return fn(root)
	})
}
