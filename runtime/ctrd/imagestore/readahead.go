package imagestore

import (
	"io"
	"sync"

	"github.com/containerd/containerd/v2/core/content"
)

// readAheadWriter reads the next part of a blob while it writes the last. containerd's importer hashes a blob as it is read, and its
// store does so again as it is written. Without SHA instructions, that is most of the time that a load takes.
type readAheadWriter struct{ content.Writer }

// ReadFrom implements io.ReaderFrom, which content.Copy prefers to Write.
func (w readAheadWriter) ReadFrom(blob io.Reader) (int64, error) {
	read, toWrite := io.Pipe()
	var reading sync.WaitGroup
	reading.Go(func() {
		_, err := io.CopyBuffer(toWrite, blob, make([]byte, streamBuffer))
		toWrite.CloseWithError(err)
	})
	defer reading.Wait()
	defer read.Close()

	return io.CopyBuffer(w.Writer, read, make([]byte, streamBuffer))
}
