package imagestore

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/containerd/containerd/v2/core/content"
)

// blobWriter is a content.Writer that can only write.
type blobWriter struct {
	content.Writer
	to io.Writer
}

func (w blobWriter) Write(p []byte) (int, error) { return w.to.Write(p) }

func TestReadAheadCopiesAllOrFails(t *testing.T) {
	blob := bytes.Repeat([]byte("abc"), streamBuffer)
	broken := errors.New("broken")

	var got bytes.Buffer
	w := readAheadWriter{blobWriter{to: &got}}
	if n, err := w.ReadFrom(iotest.HalfReader(bytes.NewReader(blob))); err != nil || n != int64(len(blob)) || !bytes.Equal(got.Bytes(), blob) {
		t.Errorf("copied %d of %d bytes: %v", n, len(blob), err)
	}
	if _, err := w.ReadFrom(io.MultiReader(bytes.NewReader(blob), iotest.ErrReader(broken))); !errors.Is(err, broken) {
		t.Errorf("after a failed read: %v", err)
	}

	closed, fullDisk := io.Pipe()
	closed.CloseWithError(broken)
	if _, err := (readAheadWriter{blobWriter{to: fullDisk}}).ReadFrom(bytes.NewReader(blob)); !errors.Is(err, broken) {
		t.Errorf("after a failed write: %v", err)
	}
}
