package imagestore

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"slices"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Adopt makes an image of a manifest that the builder has written into another containerd namespace, and returns its ID.
// The names are normalized; without any the image is dangling.
func (s *Store) Adopt(ctx context.Context, namespace string, target ocispec.Descriptor, names []string) (id string, err error) {
	ctx, release, err := s.lease(ctx) // keeps the blobs from garbage collection until the image has a name
	if err != nil {
		return "", fmt.Errorf("store image: %w", err)
	}
	defer release()

	cs := s.client.ContentStore()
	target = ocispec.Descriptor{MediaType: target.MediaType, Digest: target.Digest, Size: target.Size}
	err = s.withSpaceGuard(ctx, func(ctx context.Context) error {
		_, err := s.storeAndTie(ctx, func(ctx context.Context) (ocispec.Descriptor, error) {
			return target, shareImage(ctx, cs, elsewhere{cs, namespace}, target)
		})
		if err != nil {
			return err
		}
		id, err = s.assemble(ctx, target, layerHooks{}) // unpacks the layers
		return err
	})
	if err != nil {
		return "", fmt.Errorf("store image: %w", err)
	}

	if len(names) == 0 {
		return id, s.nameDangling(ctx, id, target)
	}
	for _, name := range names {
		if _, err := s.setName(ctx, name, target, map[string]string{}); err != nil {
			return "", err
		}
	}
	return id, nil
}

// shareImage is Share for an image's layers, configuration and manifest.
func shareImage(ctx context.Context, to content.Ingester, from content.Provider, target ocispec.Descriptor) error {
	var m ocispec.Manifest
	if err := readJSON(ctx, from, target, &m); err != nil {
		return fmt.Errorf("read manifest: %w", err)
	}

	for _, d := range slices.Concat(m.Layers, []ocispec.Descriptor{m.Config, target}) {
		if err := Share(ctx, to, from, d); err != nil {
			return err
		}
	}
	return nil
}

// Share gives one containerd namespace a blob of another, under the lease in ctx. containerd keeps one file for both, and
// copies nothing.
func Share(ctx context.Context, to content.Ingester, from content.Provider, d ocispec.Descriptor) error {
	blob, err := from.ReaderAt(ctx, d)
	if err != nil {
		return fmt.Errorf("read blob %s: %w", d.Digest, err)
	}
	defer blob.Close()

	if err := content.WriteBlob(ctx, to, "share-"+rand.Text(), io.NewSectionReader(blob, 0, d.Size), d); err != nil {
		return fmt.Errorf("share blob %s: %w", d.Digest, err)
	}
	return nil
}

// elsewhere reads the blobs of another namespace.
type elsewhere struct {
	blobs     content.Provider
	namespace string
}

// ReaderAt implements content.Provider.
func (e elsewhere) ReaderAt(ctx context.Context, d ocispec.Descriptor) (content.ReaderAt, error) {
	return e.blobs.ReaderAt(namespaces.WithNamespace(ctx, e.namespace), d)
}
