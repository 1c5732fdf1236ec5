package archive

import (
	"archive/tar"
	"context"
	"io"

	"golang.org/x/sys/unix"
)

// Writer writes a tar that keeps holes and extended attributes, like Pack with Exact, but the caller supplies each
// file's metadata and contents.
type Writer struct{ p *packer }

// File is an entry of an archive.
type File struct {
	Name     string
	Stat     unix.Stat_t
	Target   string // of a link
	HardLink bool
	Xattrs   map[string]string

	Data []Extent // the ranges that are not holes, in order
	Body io.ReaderAt
}

// NewWriter returns a Writer. The archive is incomplete until Close.
func NewWriter(ctx context.Context, w io.Writer) *Writer {
	return &Writer{newPacker(ctx, w)}
}

// Add packs a file. It reads the body from start to end.
func (w *Writer) Add(f File) error {
	h := newHeader(f.Name, &f.Stat)
	if h == nil { // a file that a tar cannot hold, such as a socket
		return nil
	}

	h.Linkname, h.PAXRecords = f.Target, paxRecords(f.Xattrs)
	if f.HardLink {
		h.Typeflag, h.Size = tar.TypeLink, 0
	}
	if h.Typeflag != tar.TypeReg {
		return withPath(f.Name, w.p.tw.WriteHeader(h))
	}

	data, last := f.Data, len(f.Data)-1
	switch {
	case last >= maxExtents: // archive/tar reads only so many extents, so the remaining holes are written as zeros
		data = append(data[:maxExtents:maxExtents], Extent{data[maxExtents].Start, h.Size})
	case last < 0 || data[last].End < h.Size: // an empty extent marks a final hole
		data = append(data, Extent{h.Size, h.Size})
	}
	return withPath(f.Name, w.p.contents(f.Body, h, data))
}

// Close ends the archive.
func (w *Writer) Close() error { return w.p.close() }
