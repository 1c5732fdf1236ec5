package ctrd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/containerd/containerd/v2/core/mount"
	ctrdarchive "github.com/containerd/containerd/v2/pkg/archive"
	continuity "github.com/containerd/continuity/fs"

	"github.com/minictl/minictl/runtime/ctrd/imagestore"
)

// Commit creates an image from a container's changes on top of its image, and returns the new ID.
func (r *Runtime) Commit(ctx context.Context, id, imageID string, o imagestore.CommitOptions) (string, error) {
	return r.images.CommitLayer(ctx, imageID, o, func(ctx context.Context, w io.Writer) error {
		if err := r.writeChanges(ctx, id, w); err != nil {
			return fmt.Errorf("compare with the image: %w", err)
		}
		return nil
	})
}

// writeChanges writes a container's changes to its image as a layer's tar archive. containerd's diff service cannot be told to
// leave a file out.
func (r *Runtime) writeChanges(ctx context.Context, id string, w io.Writer) error {
	return r.withImageRoot(ctx, id, func(lower string, layer []mount.Mount) error {
		changes, err := compare(ctx, lower, layer)
		if err != nil {
			return err
		}

		return mount.WithReadonlyTempMount(ctx, layer, func(root string) error {
			archive := ctrdarchive.NewChangeWriter(w, root)
			for _, change := range changes {
				if err := cmp.Or(writeChange(archive, root, change), ctx.Err()); err != nil {
					return err
				}
			}
			return archive.Close()
		})
	})
}

func writeChange(archive *ctrdarchive.ChangeWriter, root string, change Change) error {
	if change.Path == dockerEnv {
		return nil
	}
	if change.Kind == Deleted {
		return archive.HandleChange(continuity.ChangeKindDelete, change.Path, nil, nil)
	}

	info, err := os.Lstat(filepath.Join(root, change.Path))
	if errors.Is(err, fs.ErrNotExist) { // a container that is not paused has deleted it
		return nil
	}
	return archive.HandleChange(continuity.ChangeKindModify, change.Path, info, err)
}
