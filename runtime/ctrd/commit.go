package ctrd

import (
	"context"
	"fmt"
	"io"
	"os"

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
		return mount.WithReadonlyTempMount(ctx, layer, func(upper string) error {
			changes := ctrdarchive.NewChangeWriter(w, upper)
			err := continuity.Changes(ctx, lower, upper, func(kind continuity.ChangeKind, path string, info os.FileInfo, err error) error {
				if path == dockerEnv {
					return err
				}
				return changes.HandleChange(kind, path, info, err)
			})
			if err != nil {
				return err
			}
			return changes.Close()
		})
	})
}
