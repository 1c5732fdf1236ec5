package imagestore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/compression"
	"github.com/minictl/minictl/runtime/diskspace"
)

// decompress returns the plain contents of a possibly compressed archive.
func decompress(ctx context.Context, in io.Reader) (io.ReadCloser, error) {
	b := bufio.NewReader(in)
	if _, err := b.Peek(1); err != nil {
		return nil, fmt.Errorf("the archive is empty: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	out, err := compression.Open(ctx, b)
	// NotImplemented means that this host cannot decompress the format, which is not the archive's fault.
	if err != nil && !errdefs.IsNotImplemented(err) {
		err = fmt.Errorf("%w: %w", err, errdefs.ErrInvalidArgument)
	}
	return out, err
}

// withSpaceGuard runs fn and cancels it before the disk fills up. An external containerd may keep its images on another
// file system than the one that is watched.
func (s *Store) withSpaceGuard(ctx context.Context, fn func(context.Context) error) error {
	return diskspace.Keep(ctx, s.disk, fn)
}

// contextReader fails once its context is done, for consumers that do not check it. It classifies read errors as
// invalid input.
type contextReader struct {
	ctx context.Context
	io.Reader
}

// Read implements io.Reader.
func (u contextReader) Read(b []byte) (int, error) {
	if err := u.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := u.Reader.Read(b)
	if err != nil && !errors.Is(err, io.EOF) && u.ctx.Err() == nil {
		err = fmt.Errorf("read archive: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	return n, err
}

// unsupportedCompression returns a layer's compression format if it is not allowed, or "". Layers must be plain, gzip
// or zstd.
func unsupportedCompression(ctx context.Context, cs content.Provider, l ocispec.Descriptor) string {
	ra, err := cs.ReaderAt(ctx, l)
	if err != nil {
		return ""
	}
	defer ra.Close()
	head := make([]byte, 8) // enough for the formats' magic numbers
	n, _ := ra.ReadAt(head, 0)
	if f := compression.Format(head[:n]); f == "xz" || f == "bzip2" {
		return f
	}
	return ""
}
