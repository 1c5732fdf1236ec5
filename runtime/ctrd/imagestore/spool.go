package imagestore

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/pkg/labels"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Limits of what a spool keeps in memory, in bytes.
const (
	maxSpooledBlob = 256 << 10
	maxSpooled     = 32 << 20
)

// spool is the content store into which an archive is read. It keeps small files in memory, because storing a blob takes two
// transactions and several syncs whatever its size. Most files of an archive are small, and many belong to no image.
//
// Once the archive has been read, it is safe for concurrent use.
type spool struct {
	content.Store
	blobs      map[digest.Digest][]byte
	size       int64
	compressed []content.Info // the stored blobs that have a label with their plain digest
}

func newSpool(ctx context.Context, store content.Store) (*spool, error) {
	s := &spool{Store: store, blobs: map[digest.Digest][]byte{}}
	err := store.Walk(ctx, func(info content.Info) error {
		s.compressed = append(s.compressed, info)
		return nil
	}, fmt.Sprintf("labels.%q", labels.LabelUncompressed))
	return s, err
}

// Walk serves containerd's importer, which looks for compressed forms of the layers once for each image. It ignores the
// filters, since the importer compares the digests itself.
func (s *spool) Walk(_ context.Context, fn content.WalkFunc, _ ...string) error {
	for _, info := range s.compressed {
		if err := fn(info); err != nil {
			return err
		}
	}
	return nil
}

// Info implements content.InfoProvider.
func (s *spool) Info(ctx context.Context, d digest.Digest) (content.Info, error) {
	if blob, ok := s.blobs[d]; ok {
		return content.Info{Digest: d, Size: int64(len(blob))}, nil
	}
	return s.Store.Info(ctx, d)
}

// ReaderAt implements content.Provider.
func (s *spool) ReaderAt(ctx context.Context, d ocispec.Descriptor) (content.ReaderAt, error) {
	if blob, ok := s.blobs[d.Digest]; ok {
		return spooledBlob{bytes.NewReader(blob)}, nil
	}
	return s.Store.ReaderAt(ctx, d)
}

// Writer implements content.Ingester.
func (s *spool) Writer(ctx context.Context, opts ...content.WriterOpt) (content.Writer, error) {
	var o content.WriterOpts
	for _, opt := range opts {
		if err := opt(&o); err != nil {
			return nil, err
		}
	}

	size := o.Desc.Size
	if size <= 0 || size > maxSpooledBlob || s.size+size > maxSpooled {
		return s.Store.Writer(ctx, opts...)
	}
	s.size += size
	return &spoolWriter{spool: s, blob: make([]byte, 0, size)}, nil
}

// storeImage stores those of an image's blobs that are in memory.
func (s *spool) storeImage(ctx context.Context, target ocispec.Descriptor) error {
	var m ocispec.Manifest
	if err := readJSON(ctx, s, target, &m); err != nil {
		return fmt.Errorf("read manifest: %w", err)
	}

	for _, d := range slices.Concat(m.Layers, []ocispec.Descriptor{m.Config, target}) {
		blob, ok := s.blobs[d.Digest]
		if !ok {
			continue
		}
		d = ocispec.Descriptor{Digest: d.Digest, Size: int64(len(blob))}
		if err := content.WriteBlob(ctx, s.Store, "load-"+rand.Text(), bytes.NewReader(blob), d); err != nil {
			return fmt.Errorf("store blob %s: %w", d.Digest, err)
		}
	}
	return nil
}

type spooledBlob struct{ *bytes.Reader }

// Close implements content.ReaderAt.
func (spooledBlob) Close() error { return nil }

// spoolWriter is a content.Writer into a spool's memory.
type spoolWriter struct {
	spool *spool
	blob  []byte
}

// Write implements content.Writer.
func (w *spoolWriter) Write(b []byte) (int, error) {
	w.blob = append(w.blob, b...)
	return len(b), nil
}

// Commit implements content.Writer.
func (w *spoolWriter) Commit(_ context.Context, size int64, expected digest.Digest, _ ...content.Opt) error {
	d := w.Digest()
	if size != int64(len(w.blob)) || expected != "" && expected != d {
		return fmt.Errorf("blob %s has an unexpected size or digest: %w", d, errdefs.ErrFailedPrecondition)
	}
	w.spool.blobs[d] = w.blob
	return nil
}

// Digest implements content.Writer.
func (w *spoolWriter) Digest() digest.Digest { return digest.FromBytes(w.blob) }

// Status implements content.Writer.
func (w *spoolWriter) Status() (content.Status, error) {
	return content.Status{Offset: int64(len(w.blob))}, nil
}

// Truncate implements content.Writer.
func (*spoolWriter) Truncate(int64) error { return errdefs.ErrNotImplemented }

// Close implements content.Writer.
func (*spoolWriter) Close() error { return nil }
