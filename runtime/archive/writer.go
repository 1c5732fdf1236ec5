package archive

import (
	"archive/tar"
	"context"
	"io"
	"slices"

	"golang.org/x/sys/unix"
)

// Writer writes a tar that keeps holes and extended attributes, like Pack with Exact, but the caller supplies each
// file's metadata and contents.
type Writer struct {
	p      *packer
	spacer string // empty unless the archive is aligned
}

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
	return &Writer{p: newPacker(ctx, w)}
}

// Add packs a file. It reads the body from start to end.
func (w *Writer) Add(f File) error {
	h := newHeader(f.Name, &f.Stat)
	if h == nil { // a file that a tar cannot hold, such as a socket
		return nil
	}

	if err := w.align(f); err != nil {
		return err
	}

	h.Linkname, h.PAXRecords = f.Target, paxRecords(f.Xattrs)
	if f.HardLink {
		h.Typeflag, h.Size = tar.TypeLink, 0
	}
	if h.Typeflag != tar.TypeReg {
		return withPath(f.Name, w.p.tw.WriteHeader(h))
	}

	data := withLargestHoles(f.Data)
	if len(data) == 0 || data[len(data)-1].End < h.Size { // an empty extent marks a final hole
		data = append(data, Extent{h.Size, h.Size})
	}
	return withPath(f.Name, w.p.contents(f.Body, h, data))
}

// withLargestHoles returns at most maxExtents extents. It joins those with the smallest holes between them, which are written as zeros.
func withLargestHoles(data []Extent) []Extent {
	if len(data) <= maxExtents {
		return data
	}

	var holes []int64
	for i := 1; i < len(data); i++ {
		holes = append(holes, data[i].Start-data[i-1].End)
	}
	slices.Sort(holes)
	filled := holes[:len(data)-maxExtents]
	largest := filled[len(filled)-1]
	ties := len(filled) - slices.Index(filled, largest) // how many holes of that size are filled

	joined := []Extent{data[0]}
	for _, e := range data[1:] {
		last := &joined[len(joined)-1]
		switch hole := e.Start - last.End; {
		case hole < largest:
			last.End = e.End
		case hole == largest && ties > 0:
			last.End = e.End
			ties--
		default:
			joined = append(joined, e)
		}
	}
	return joined
}

// Close ends the archive.
func (w *Writer) Close() error { return w.p.close() }
