package imagestore

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/pkg/filters"
	"github.com/containerd/containerd/v2/pkg/labels"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// maxSpooled is how many bytes a spool keeps in memory.
const maxSpooled = 32 << 20

// spool is the content store into which an archive is read. It keeps small files in memory, because storing a blob takes two
// transactions and several syncs whatever its size. Most files of an archive are small, and many belong to no image.
//
// Once the archive has been read, it is safe for concurrent use.
type spool struct {
	content.Store
	blobs      map[digest.Digest][]byte
	size       int64
	compressed []content.Info // the stored blobs that have a label with their plain digest

	lease func(context.Context, ocispec.Descriptor) error // keeps a stored blob until the load has ended
	kept  map[digest.Digest]bool                          // those of compressed that are leased
}

func newSpool(ctx context.Context, store content.Store, lease func(context.Context, ocispec.Descriptor) error) (*spool, error) {
	s := &spool{Store: store, blobs: map[digest.Digest][]byte{}, lease: lease, kept: map[digest.Digest]bool{}}
	err := store.Walk(ctx, func(info content.Info) error {
		s.compressed = append(s.compressed, info)
		return nil
	}, fmt.Sprintf("labels.%q", labels.LabelUncompressed))
	return s, err
}

// Walk serves containerd's importer, which looks for compressed forms of the layers once for each image, and uses what it finds.
func (s *spool) Walk(ctx context.Context, fn content.WalkFunc, wanted ...string) error {
	filter, err := filters.ParseAll(wanted...)
	if err != nil {
		return err
	}

	for _, info := range s.compressed {
		if !filter.Match(content.AdaptInfo(info)) {
			continue
		}
		err := s.keep(ctx, info.Digest)
		if errdefs.IsNotFound(err) {
			continue // collected since it was listed
		}
		if err != nil {
			return err
		}
		if err := fn(info); err != nil {
			return err
		}
	}
	return nil
}

// keep leases a stored blob. It returns errdefs.ErrNotFound if that is too late.
func (s *spool) keep(ctx context.Context, d digest.Digest) error {
	if s.kept[d] {
		return nil
	}
	if err := s.lease(ctx, ocispec.Descriptor{Digest: d}); err != nil {
		return err
	}
	_, err := s.Store.Info(ctx, d)
	s.kept[d] = err == nil
	return err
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
	o, err := writerOptions(opts)
	if err != nil {
		return nil, err
	}
	size := o.Desc.Size
	if !isSmall(size) || s.size+size > maxSpooled {
		w, err := s.Store.Writer(ctx, opts...)
		if err != nil {
			return nil, err
		}
		return readAheadWriter{w}, nil
	}

	s.size += size
	return newMemoryWriter(size, func(d digest.Digest, blob []byte) error {
		s.blobs[d] = blob
		return nil
	}), nil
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
