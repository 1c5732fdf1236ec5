package stream

import (
	"bufio"
	"cmp"
	"io"

	"github.com/moby/moby/api/pkg/stdcopy"
)

// Demultiplex is like stdcopy.StdCopy, but writes the frames that have arrived together at once. A log has a frame for each line.
// Nothing is held back while Demultiplex waits, and the two outputs keep their order.
func Demultiplex(out, errs io.Writer, frames io.Reader) error {
	const bufferSize = 32 << 10
	bufferedOut, bufferedErrs := bufio.NewWriterSize(out, bufferSize), bufio.NewWriterSize(errs, bufferSize)
	flush := func() error { return cmp.Or(bufferedOut.Flush(), bufferedErrs.Flush()) }

	_, err := stdcopy.StdCopy(
		orderedWriter{own: bufferedOut, other: bufferedErrs},
		orderedWriter{own: bufferedErrs, other: bufferedOut},
		flushingReader{from: frames, flush: flush},
	)
	return cmp.Or(err, flush())
}

// orderedWriter flushes the other output before it takes bytes for its own.
type orderedWriter struct{ own, other *bufio.Writer }

// Write implements io.Writer.
func (w orderedWriter) Write(b []byte) (int, error) {
	if err := w.other.Flush(); err != nil {
		return 0, err
	}
	return w.own.Write(b)
}

// flushingReader calls flush before each read, which may block.
type flushingReader struct {
	from  io.Reader
	flush func() error
}

// Read implements io.Reader.
func (r flushingReader) Read(b []byte) (int, error) {
	if err := r.flush(); err != nil {
		return 0, err
	}
	return r.from.Read(b)
}
