package imagestore

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// Layers returns an image's layers and their disk usage, lowest first.
func (s *Store) Layers(ctx context.Context, img image.Image) ([]image.Layer, error) {
	s.catalog.mu.Lock()
	d := s.catalog.descriptions[img.Target.Digest]
	s.catalog.mu.Unlock()
	if d != nil {
		return slices.Clone(d.layers), nil
	}

	layers, _, err := s.measureLayers(s.ctx(ctx), img.Config.RootFS.DiffIDs)
	return layers, err
}

// LayersSize returns the disk usage of all image layers in bytes, excluding containers' writable layers.
func (s *Store) LayersSize(ctx context.Context) (int64, error) {
	ctx = s.ctx(ctx)
	sn := s.client.SnapshotService(s.snapshotter)
	known := s.catalog.layerSizes()
	var size int64
	err := sn.Walk(ctx, func(ctx context.Context, i snapshots.Info) error {
		if i.Kind != snapshots.KindCommitted {
			return nil
		}
		if layerSize, ok := known[i.Name]; ok {
			size += layerSize
			return nil
		}

		u, err := sn.Usage(ctx, i.Name)
		size += u.Size
		if errdefs.IsNotFound(err) {
			return nil // collected meanwhile
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("size of layers: %w", err)
	}
	return size, nil
}

// layerHooks are called for each layer in order. All may be nil.
type layerHooks struct {
	ready   func(i int) error // before a layer is unpacked; blocks until its blob is stored
	done    func(i int, l ocispec.Descriptor)
	out     image.Progress // is told of repairs
	recheck *recheck
}

// Unpack unpacks those layers of a stored image that are missing or damaged. p may be nil.
func (s *Store) Unpack(ctx context.Context, target ocispec.Descriptor, p image.Progress) error {
	ctx, release, err := s.lease(ctx)
	if err != nil {
		return err
	}
	defer release()

	return s.withSpaceGuard(ctx, func(ctx context.Context) error {
		_, err := s.assemble(ctx, target, layerHooks{out: p, recheck: new(recheck)})
		return err
	})
}

// assemble ties an image together, unpacks it and returns its ID. Layers may still be arriving; see layerHooks.
func (s *Store) assemble(ctx context.Context, target ocispec.Descriptor, h layerHooks) (string, error) {
	m, diffs, err := s.tie(ctx, target)
	if err != nil {
		return "", err
	}
	if err := s.unpack(ctx, m, diffs, h); err != nil {
		return "", err
	}
	return m.Config.Digest.String(), nil
}

// isWhole reports whether an image has all its blobs, and all its layers are intact.
func (s *Store) isWhole(ctx context.Context, img image.Image) bool {
	cs, sn := s.client.ContentStore(), s.client.SnapshotService(s.snapshotter)
	layers, err := s.Layers(ctx, img)
	if err != nil || slices.ContainsFunc(layers, func(l image.Layer) bool { return !s.intact(ctx, sn, l.Chain) }) {
		return false
	}

	blobs, err := images.Children(ctx, cs, img.Target)
	return err == nil && !slices.ContainsFunc(blobs, func(blob ocispec.Descriptor) bool {
		_, err := cs.Info(ctx, blob.Digest)
		return err != nil
	})
}

// unpack applies the layers to the snapshotter in order, skipping layers that are already intact.
func (s *Store) unpack(ctx context.Context, m ocispec.Manifest, diffs []digest.Digest, h layerHooks) error {
	if len(diffs) != len(m.Layers) {
		return fmt.Errorf("unpack image: %d layers for %d digests in its configuration: %w",
			len(m.Layers), len(diffs), errdefs.ErrInvalidArgument)
	}

	for i, l := range m.Layers {
		if h.ready != nil {
			if err := h.ready(i); err != nil {
				return err
			}
		}

		repaired, err := s.applyWith(ctx, h.recheck, l, diffs[:i+1])
		if err != nil {
			if f := unsupportedCompression(ctx, s.client.ContentStore(), l); f != "" {
				return fmt.Errorf("unpack layer %s: it is compressed with %s, but images' layers are plain, gzip or zstd: %w",
					l.Digest, f, errdefs.ErrInvalidArgument)
			}
			return fmt.Errorf("unpack layer %s: %w", l.Digest, err)
		}

		if h.done != nil {
			h.done(i, l)
		}
		if repaired && h.out != nil {
			h.out.Stream("Repaired layer " + image.ShortID(l.Digest.String()) + ": restart the containers that run on it\n")
		}
	}
	return nil
}
