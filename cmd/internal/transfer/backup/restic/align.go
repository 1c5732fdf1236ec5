package restic

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"strings"
)

const (
	// minChunkSize is how much restic reads after a chunk boundary before it looks for the next boundary.
	minChunkSize = 512 << 10
	// minAlignedSize is the size of the smallest file that AlignTar aligns.
	minAlignedSize = 4 << 20
	tarBlockSize   = 512
)

// AlignTar copies a tar archive, and inserts a spacer before each large file so that restic begins a chunk there.
//
// restic can end a chunk at any 64 zero bytes, which nearly every page of a database has. Such a file is therefore
// split at even distances from its first chunk boundary. A change in an earlier file would shift all boundaries, and
// the whole file would be uploaded again. A spacer is as long as the smallest chunk and contains no boundary, so the
// chunk ends at the zeros after it. The spacer is a PAX comment, which tar ignores and which compresses very well.
func AlignTar(w io.Writer, archive io.Reader) error {
	// The tar reader only finds the entries. sink copies their raw bytes: file contents directly to w, and headers to a
	// buffer, so that a spacer can be written before them.
	var headers bytes.Buffer
	var offset int64
	sink := &observer{note: func(n int) { offset += int64(n) }}
	entries := tar.NewReader(io.TeeReader(archive, sink))
	for {
		padding := int(-offset & (tarBlockSize - 1)) // of the previous file, which Next reads too
		sink.w = &headers
		header, err := entries.Next()
		if errors.Is(err, io.EOF) {
			_, err := io.Copy(w, io.MultiReader(&headers, archive))
			return err
		}
		if err != nil {
			return err
		}

		if header.Size >= minAlignedSize {
			if _, err := w.Write(headers.Next(padding)); err != nil {
				return err
			}
			if err := writeSpacer(w); err != nil {
				return err
			}
		}
		if _, err := headers.WriteTo(w); err != nil {
			return err
		}
		sink.w = w
		if _, err := io.Copy(io.Discard, entries); err != nil {
			return err
		}
	}
}

func writeSpacer(w io.Writer) error {
	out := tar.NewWriter(w)
	comment := map[string]string{"comment": strings.Repeat("-", minChunkSize)}
	if err := out.WriteHeader(&tar.Header{Typeflag: tar.TypeXGlobalHeader, PAXRecords: comment}); err != nil {
		return err
	}
	return out.Flush()
}
