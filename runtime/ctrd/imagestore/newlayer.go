package imagestore

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/diff/apply"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/runtime/compression"
	"github.com/minictl/minictl/runtime/ctrd/writeback"
)

// A layer that this host makes is unpacked from its tar archive while that is being written and compressed. assemble then finds the
// layer, and need not decompress the blob.

// streamBuffer lets the writer of an archive go on while the reader works, and spares both many small calls.
const streamBuffer = 1 << 20

// UnpackNew unpacks the plain archive of a layer that lies on the layers below. The layer is kept until release is called, and
// after that if an image has it.
func (s *Store) UnpackNew(ctx context.Context, below []digest.Digest, archive io.Reader) (release func(), err error) {
	ctx, release, err = s.lease(ctx)
	if err != nil {
		return nil, err
	}

	err = s.withSpaceGuard(ctx, func(ctx context.Context) error {
		_, err := s.unpackStream(ctx, below, archive)
		return err
	})
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// writeLayer stores the archive that write produces, both as a gzipped blob and unpacked. ctx must have a lease.
func (s *Store) writeLayer(
	ctx context.Context, below []digest.Digest, write func(context.Context, io.Writer) error,
) (layer ocispec.Descriptor, diffID digest.Digest, err error) {
	plain, toUnpack := io.Pipe()
	packed, toStore := io.Pipe()

	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		diffID, err = s.unpackStream(ctx, below, plain)
		_ = plain.CloseWithError(err)
		return err
	})
	g.Go(func() (err error) {
		layer, err = s.writeStream(ctx, ocispec.MediaTypeImageLayerGzip, bufio.NewReaderSize(packed, streamBuffer))
		_ = packed.CloseWithError(err)
		return err
	})
	g.Go(func() error {
		gzip := compression.NewGzipWriter(toStore)
		out := bufio.NewWriterSize(io.MultiWriter(toUnpack, gzip), streamBuffer)
		err := write(ctx, out)
		if err == nil {
			err = errors.Join(out.Flush(), gzip.Close())
		}
		_ = toUnpack.CloseWithError(err)
		_ = toStore.CloseWithError(err)
		return err
	})
	err = g.Wait()
	return layer, diffID, err
}

// unpackStream unpacks and syncs a layer under the lease in ctx, and returns the archive's digest. If the layer below is not unpacked, it
// only reads the archive, and leaves the rest to assemble.
func (s *Store) unpackStream(ctx context.Context, below []digest.Digest, archive io.Reader) (digest.Digest, error) {
	sn := s.client.SnapshotService(s.snapshotter)
	archive = bufio.NewReaderSize(archive, streamBuffer)

	key := fmt.Sprintf(snapshots.UnpackKeyFormat, rand.Text(), "new")
	mounts, err := s.prepare(ctx, key, chainID(below))
	if errdefs.IsNotFound(err) {
		return digest.FromReader(archive)
	}
	if err != nil {
		return "", err
	}
	defer func() { _ = sn.Remove(context.WithoutCancel(ctx), key) }() // unless it was committed

	plain := ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer}
	stopWriteback := writeback.Start(ctx, topDir(mounts))
	got, err := apply.NewFileSystemApplier(streamedBlob{archive: archive}).Apply(ctx, plain, mounts)
	stopWriteback()
	if err == nil {
		err = syncLayer(ctx, topDir(mounts))
	}
	if err != nil {
		return "", fmt.Errorf("unpack layer: %w", err)
	}

	name := chainID(append(slices.Clone(below), got.Digest))
	err = sn.Commit(ctx, name, key, snapshots.WithLabels(integrityLabels(topDir(mounts))))
	if err == nil {
		s.catalog.checked.Store(name, true)
	}
	if errdefs.IsAlreadyExists(err) {
		err = s.leaseLayer(ctx, name)
	}
	return got.Digest, err
}

// streamedBlob offers a stream to containerd's applier, which reads a blob through its method Reader if it has one.
type streamedBlob struct{ archive io.Reader }

// ReaderAt implements content.Provider.
func (b streamedBlob) ReaderAt(context.Context, ocispec.Descriptor) (content.ReaderAt, error) {
	return b, nil
}

// Reader is what content.NewReader looks for.
func (b streamedBlob) Reader() io.Reader { return b.archive }

// ReadAt implements content.ReaderAt.
func (streamedBlob) ReadAt([]byte, int64) (int, error) { return 0, errors.ErrUnsupported }

// Size implements content.ReaderAt. The size is not known.
func (streamedBlob) Size() int64 { return -1 }

// Close implements content.ReaderAt.
func (streamedBlob) Close() error { return nil }
