package ctrd

import (
	"context"
	"fmt"

	"github.com/containerd/containerd/v2/pkg/labels"
	"github.com/containerd/containerd/v2/pkg/rootfs"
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

// diffLayer writes the container's own layer as a blob.
func (r *Runtime) diffLayer(ctx context.Context, id string) (layer ocispec.Descriptor, diffID digest.Digest, err error) {
	layer, err = rootfs.CreateDiff(ctx, id, r.snapshotterOf(ctx, id), r.client.DiffService())
	if err != nil {
		return layer, "", fmt.Errorf("compare with the image: %w", err)
	}
	info, err := r.client.ContentStore().Info(ctx, layer.Digest)
	if err != nil {
		return layer, "", fmt.Errorf("read layer: %w", err)
	}
	diffID, err = digest.Parse(info.Labels[labels.LabelUncompressed])
	if err != nil {
		return layer, "", fmt.Errorf("read layer's digest: %w", err)
	}
	return layer, diffID, nil
}
