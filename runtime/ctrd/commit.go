package ctrd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/mount"
	ctrdarchive "github.com/containerd/containerd/v2/pkg/archive"
	"github.com/containerd/containerd/v2/pkg/archive/compression"
	"github.com/containerd/containerd/v2/pkg/labels"
	continuity "github.com/containerd/continuity/fs"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/ctrd/imagestore"
)

// Commit creates an image from a container's changes on top of its image, and returns the new ID.
func (r *Runtime) Commit(ctx context.Context, id, imageID string, o imagestore.CommitOptions) (string, error) {
	return r.images.CommitLayer(ctx, imageID, o, func(ctx context.Context) (ocispec.Descriptor, digest.Digest, error) {
		return r.diffLayer(ctx, id)
	})
}

// diffLayer writes the container's own layer as a blob. containerd's diff service cannot be told to leave a file out.
func (r *Runtime) diffLayer(ctx context.Context, id string) (layer ocispec.Descriptor, diffID digest.Digest, err error) {
	store := r.client.ContentStore()
	ref := id + "-commit-" + r.serial.next()
	blob, err := store.Writer(ctx, content.WithRef(ref))
	if err != nil {
		return layer, "", fmt.Errorf("store layer: %w", err)
	}
	defer func() {
		_ = blob.Close()
		_ = store.Abort(context.WithoutCancel(ctx), ref) // frees the space unless the blob was committed
	}()

	stored, plain := digest.Canonical.Digester(), digest.Canonical.Digester()
	compressed, err := compression.CompressStream(io.MultiWriter(blob, stored.Hash()), compression.Gzip)
	if err != nil {
		return layer, "", fmt.Errorf("compress layer: %w", err)
	}
	err = r.writeChanges(ctx, id, io.MultiWriter(compressed, plain.Hash()))
	if err := errors.Join(err, compressed.Close()); err != nil {
		return layer, "", fmt.Errorf("compare with the image: %w", err)
	}

	diffID = plain.Digest()
	err = blob.Commit(ctx, 0, stored.Digest(), content.WithLabels(map[string]string{labels.LabelUncompressed: diffID.String()}))
	if err != nil && !errdefs.IsAlreadyExists(err) {
		return layer, "", fmt.Errorf("store layer: %w", err)
	}
	info, err := store.Info(ctx, stored.Digest())
	if err != nil {
		return layer, "", fmt.Errorf("read layer: %w", err)
	}
	return ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayerGzip, Digest: info.Digest, Size: info.Size}, diffID, nil
}

// writeChanges writes a container's changes to its image as a layer's tar archive.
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
