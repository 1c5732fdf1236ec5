package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strconv"

	"golang.org/x/sys/unix"
)

const (
	tarBlock = 512
	pageSize = 4096
	// maxExtents keeps a sparse map within the megabyte that archive/tar reads. Later holes are written as zeros.
	maxExtents = 25_000
)

// Extent is a range of a file.
type Extent struct{ Start, End int64 }

// Len returns the extent's length in bytes.
func (e Extent) Len() int64 { return e.End - e.Start }

// NextData returns the first part of within that is not a hole. If there is none, it is empty and at within's end.
func NextData(f io.Seeker, within Extent) (Extent, error) {
	none := Extent{within.End, within.End}
	if within.Len() <= 0 {
		return none, nil
	}

	var end int64
	start, err := f.Seek(within.Start, unix.SEEK_DATA)
	if err == nil {
		end, err = f.Seek(start, unix.SEEK_HOLE)
	}
	if errors.Is(err, unix.ENXIO) { // no data follows the offset
		return none, nil
	}
	return Extent{min(start, within.End), min(end, within.End)}, err
}

// extents returns where a file has data. As in GNU tar, a final hole is marked by an empty extent.
func extents(f io.Seeker, size int64) ([]Extent, error) {
	if hole, err := f.Seek(0, unix.SEEK_HOLE); err == nil && hole >= size { // as for most files
		return []Extent{{0, size}}, nil
	}

	var all []Extent
	for rest := (Extent{0, size}); rest.Len() > 0; {
		if len(all) == maxExtents {
			return append(all, rest), nil
		}

		data, err := NextData(f, rest)
		if err != nil {
			return nil, err
		}
		all, rest.Start = append(all, data), data.End
	}
	return all, nil
}

// sparse packs a file in GNU's sparse format 1.0: a map of the extents, then their data.
func (p *packer) sparse(f io.ReaderAt, h *tar.Header, data []Extent) error {
	var size int64
	table := fmt.Appendf(nil, "%d\n", len(data))
	for _, e := range data {
		table = fmt.Appendf(table, "%d\n%d\n", e.Start, e.Len())
		size += e.Len()
	}
	table = append(table, padding(int64(len(table)))...)

	// The entry bypasses the tar writer, so Flush must first write the previous entry's padding.
	header, err := sparseHeader(h, int64(len(table))+size)
	if err := errors.Join(err, p.tw.Flush()); err != nil {
		return err
	}
	if _, err := p.w.Write(append(header, table...)); err != nil {
		return err
	}

	for _, e := range data {
		if err := p.copy(p.w, io.NewSectionReader(f, e.Start, e.Len()), e.Len()); err != nil {
			return err
		}
	}
	_, err = p.w.Write(padding(size))
	return err
}

// padding returns the zeros that round size up to a whole tar block.
func padding(size int64) []byte { return make([]byte, -size&(tarBlock-1)) }

// sparseHeader encodes h for a body of the given size. archive/tar reads sparse records but refuses to write them
// (golang/go#22735), so they are written with a stand-in prefix, which is then replaced in the encoded bytes. The
// stand-in has the same length, sorts before the other records and occurs in no path, so nothing else is changed.
func sparseHeader(h *tar.Header, body int64) ([]byte, error) {
	const prefix, standIn = "GNU.sparse.", "GNU//parse."

	records := map[string]string{"major": "1", "minor": "0", "name": h.Name, "realsize": strconv.FormatInt(h.Size, 10)}
	for key, value := range records {
		h.PAXRecords[standIn+key] = value
	}
	h.Name, h.Size = path.Join(path.Dir(h.Name), "GNUSparseFile.0", path.Base(h.Name)), body

	var b bytes.Buffer
	err := tar.NewWriter(&b).WriteHeader(h)
	return bytes.Replace(b.Bytes(), []byte(standIn), []byte(prefix), len(records)), err
}

func isSparse(h *tar.Header) bool {
	return h.Typeflag == tar.TypeGNUSparse || h.PAXRecords["GNU.sparse.major"] != "" || h.PAXRecords["GNU.sparse.size"] != ""
}

// holeWriter fills a new file of the right size, and skips pages of zeros.
type holeWriter struct {
	f  *os.File
	at int64
}

// Write implements io.Writer.
func (w *holeWriter) Write(b []byte) (n int, err error) {
	var zero [pageSize]byte
	for n < len(b) {
		page := b[n:min(len(b), n+pageSize-int(w.at%pageSize))]
		if !bytes.Equal(page, zero[:len(page)]) {
			if _, err := w.f.WriteAt(page, w.at); err != nil {
				return n, err
			}
		}
		n, w.at = n+len(page), w.at+int64(len(page))
	}
	return n, nil
}
