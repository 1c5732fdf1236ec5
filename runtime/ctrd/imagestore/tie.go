package imagestore

import (
	"context"
	"fmt"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// tie labels an image's manifest and configuration, so that containerd's garbage collector keeps the blobs and the unpacked layers
// while the image has a name. The layers need not exist yet. It returns the manifest, and the digests of the plain layers.
func (s *Store) tie(ctx context.Context, target ocispec.Descriptor) (m ocispec.Manifest, diffs []digest.Digest, _ error) {
	cs := labelStore{s.client.ContentStore()}
	if err := readJSON(ctx, cs, target, &m); err != nil {
		return m, nil, fmt.Errorf("read manifest: %w", err)
	}
	var c ocispec.Image
	if err := readJSON(ctx, cs, m.Config, &c); err != nil {
		return m, nil, fmt.Errorf("read image configuration: %w", err)
	}

	if _, err := images.SetChildrenLabels(cs, images.ChildrenHandler(cs))(ctx, target); err != nil {
		return m, nil, fmt.Errorf("tie image together: %w", err)
	}

	key := "containerd.io/gc.ref.snapshot." + s.snapshotter
	info := content.Info{Digest: m.Config.Digest, Labels: map[string]string{key: chainID(c.RootFS.DiffIDs)}}
	if _, err := cs.Update(ctx, info, "labels."+key); err != nil {
		return m, nil, fmt.Errorf("tie layers to image: %w", err)
	}
	return m, c.RootFS.DiffIDs, nil
}

// storeAndTie calls store, which writes an image's small blobs and returns its manifest, and ties the image together in the same
// transaction. store must use references of its own: another writer of the same would wait for the transaction.
func (s *Store) storeAndTie(
	ctx context.Context, store func(context.Context) (ocispec.Descriptor, error),
) (target ocispec.Descriptor, err error) {
	err = s.batch(ctx, func(ctx context.Context) error {
		if target, err = store(ctx); err != nil {
			return err
		}
		_, _, _ = s.tie(ctx, target) // assemble reports a failure. Undoing the transaction would hide the files from the collector
		return nil
	})
	return target, err
}

// labelStore spends no transaction on labels that a blob has already.
type labelStore struct{ content.Store }

// Update implements content.Manager, for fields that are the labels in info.
func (l labelStore) Update(ctx context.Context, info content.Info, fields ...string) (content.Info, error) {
	stored, err := l.Info(ctx, info.Digest)
	if err != nil {
		return stored, err
	}
	for key, value := range info.Labels {
		if stored.Labels[key] != value {
			return l.Store.Update(ctx, info, fields...)
		}
	}
	return stored, nil
}
