package imagestore

import (
	"context"
	"fmt"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
)

// memoryWriter is a content.Writer that gathers a blob of a known size, and hands it over once it is verified.
type memoryWriter struct {
	blob      []byte // its capacity is the blob's size
	algorithm digest.Algorithm
	keep      func(digest.Digest, []byte) error
}

func newMemoryWriter(size int64, keep func(digest.Digest, []byte) error) *memoryWriter {
	return &memoryWriter{blob: make([]byte, 0, size), algorithm: digest.Canonical, keep: keep}
}

// Write implements content.Writer.
func (w *memoryWriter) Write(b []byte) (int, error) {
	if len(w.blob)+len(b) > cap(w.blob) {
		return 0, fmt.Errorf("a blob is larger than its stated %d bytes: %w", cap(w.blob), errdefs.ErrFailedPrecondition)
	}
	w.blob = append(w.blob, b...)
	return len(b), nil
}

// Commit implements content.Writer. A size of 0 and an empty digest are not checked.
func (w *memoryWriter) Commit(_ context.Context, size int64, expected digest.Digest, _ ...content.Opt) error {
	if size > 0 && size != int64(len(w.blob)) {
		return fmt.Errorf("unexpected commit size %d, expected %d: %w", len(w.blob), size, errdefs.ErrFailedPrecondition)
	}

	if expected.Validate() == nil {
		w.algorithm = expected.Algorithm()
	}
	actual := w.Digest()
	if expected != "" && expected != actual {
		return fmt.Errorf("unexpected commit digest %s, expected %s: %w", actual, expected, errdefs.ErrFailedPrecondition)
	}
	return w.keep(actual, w.blob)
}

// Digest implements content.Writer.
func (w *memoryWriter) Digest() digest.Digest { return w.algorithm.FromBytes(w.blob) }

// Status implements content.Writer.
func (w *memoryWriter) Status() (content.Status, error) {
	return content.Status{Offset: int64(len(w.blob)), Total: int64(cap(w.blob))}, nil
}

// Truncate implements content.Writer. Like containerd's writers, it can only start again.
func (w *memoryWriter) Truncate(size int64) error {
	if size != 0 {
		return errdefs.ErrNotImplemented
	}
	w.blob = w.blob[:0]
	return nil
}

// Close implements content.Writer.
func (*memoryWriter) Close() error { return nil }
