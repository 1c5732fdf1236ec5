package imagestore

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Blobs returns the content store for readers that do not set a containerd namespace.
func (s *Store) Blobs() content.Store { return blobStore{s.client.ContentStore(), s} }

// blobStore reads in the containerd namespace of owner, whichever namespace the caller's context names.
type blobStore struct {
	content.Store
	owner *Store
}

// Info implements content.InfoProvider.
func (b blobStore) Info(ctx context.Context, d digest.Digest) (content.Info, error) {
	return b.Store.Info(b.owner.ctx(ctx), d)
}

// ReaderAt implements content.Provider.
func (b blobStore) ReaderAt(ctx context.Context, d ocispec.Descriptor) (content.ReaderAt, error) {
	return b.Store.ReaderAt(b.owner.ctx(ctx), d)
}

// writeStream stores bytes whose digest is not known yet.
func (s *Store) writeStream(ctx context.Context, mediaType string, in io.Reader) (ocispec.Descriptor, error) {
	ref := fmt.Sprintf("import-%d", time.Now().UnixNano())
	w, err := content.OpenWriter(ctx, s.client.ContentStore(), content.WithRef(ref))
	if err != nil {
		return ocispec.Descriptor{}, fmt.Errorf("store layer: %w", err)
	}
	defer w.Close()

	n, err := io.Copy(w, in)
	if err != nil {
		_ = w.Close()
		_ = s.client.ContentStore().Abort(context.WithoutCancel(ctx), ref)
		return ocispec.Descriptor{}, fmt.Errorf("store layer: %w", err)
	}

	d := ocispec.Descriptor{MediaType: mediaType, Digest: w.Digest(), Size: n}
	// Blobs are stored by digest, so one that exists already has the same bytes.
	if err := w.Commit(ctx, n, d.Digest); err != nil && !errdefs.IsAlreadyExists(err) {
		return d, fmt.Errorf("store layer: %w", err)
	}
	return d, nil
}

func (s *Store) writeJSON(ctx context.Context, mediaType string, v any) (ocispec.Descriptor, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	d := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(b), Size: int64(len(b))}
	if err := content.WriteBlob(ctx, s.client.ContentStore(), "import-"+rand.Text(), bytes.NewReader(b), d); err != nil {
		return d, fmt.Errorf("store %s: %w", mediaType, err)
	}
	return d, nil
}

// maxDocument bounds a manifest, an index or a configuration, in bytes; registries take no manifest above 4 MB.
const maxDocument = 8 << 20

// readJSON decodes a manifest, index or configuration. It bounds the size, which comes from an untrusted source.
func readJSON(ctx context.Context, cs content.Provider, d ocispec.Descriptor, v any) error {
	if d.Size > maxDocument {
		return fmt.Errorf("%s: %d bytes are too many for a manifest or a configuration: %w", d.Digest, d.Size, errdefs.ErrInvalidArgument)
	}
	b, err := content.ReadBlob(ctx, cs, d)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}
