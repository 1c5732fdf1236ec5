package streaming

import (
	"bufio"
	"io"

	"github.com/klauspost/compress/gzip"
)

// gzipBuffer holds what one write compresses to, so that it leaves in one piece.
const gzipBuffer = 32 << 10

// GzipWriter compresses a live stream: the reader can decompress each write as soon as it has arrived.
type GzipWriter struct {
	gzip *gzip.Writer
	out  *bufio.Writer
}

// NewGzipWriter returns a writer to w, which must be closed.
func NewGzipWriter(w io.Writer) *GzipWriter {
	out := bufio.NewWriterSize(w, gzipBuffer)
	compressor, _ := gzip.NewWriterLevel(out, gzip.BestSpeed) // fails only for an unknown level
	return &GzipWriter{gzip: compressor, out: out}
}

// Write implements io.Writer.
func (g *GzipWriter) Write(b []byte) (int, error) {
	n, err := g.gzip.Write(b)
	if err != nil {
		return n, err
	}
	if err := g.gzip.Flush(); err != nil {
		return n, err
	}
	return n, g.out.Flush()
}

// Close ends the compressed stream.
func (g *GzipWriter) Close() error {
	if err := g.gzip.Close(); err != nil {
		return err
	}
	return g.out.Flush()
}
