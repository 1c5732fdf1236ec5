package archive

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"io"
	"strings"
)

// restic stores a stream in chunks, and uploads only those that it lacks. It can end a chunk at any 64 zero bytes, which every tar
// header and nearly every page of a database has. An archive is therefore split at even distances from its start. A file that grows
// would shift all later boundaries, and the whole rest would be uploaded again.
//
// A spacer is as long as the smallest chunk and contains no boundary, so the chunk ends at the zeros after it. The spacer is a PAX
// comment, which tar ignores and which compresses very well.

const (
	// spacerSize is how much restic reads after a chunk boundary before it looks for the next boundary.
	spacerSize = 512 << 10
	// minAlignedSize is the size from which every file gets a spacer.
	minAlignedSize = 4 << 20
	// spacerDistance is the mean number of bytes between two spacers among smaller files.
	spacerDistance = 16 << 20
	// headerSize is the usual size of a file's headers.
	headerSize = 3 * tarBlock
)

// NewAlignedWriter is like NewWriter, for an archive that restic stores. A change then costs an upload of only the files nearby.
func NewAlignedWriter(ctx context.Context, w io.Writer) *Writer {
	return &Writer{p: newPacker(ctx, w), spacer: strings.Repeat("-", spacerSize)}
}

// align writes a spacer if a chunk should begin with the file.
func (w *Writer) align(f File) error {
	if w.spacer == "" || !beginsChunk(f) {
		return nil
	}
	return w.p.tw.WriteHeader(&tar.Header{Typeflag: tar.TypeXGlobalHeader, PAXRecords: map[string]string{"comment": w.spacer}})
}

// beginsChunk depends on no other file, so the spacers keep their places when files come and go.
func beginsChunk(f File) bool {
	var size int64
	for _, e := range f.Data {
		size += e.Len()
	}
	hash := sha256.Sum256([]byte(f.Name))
	return size >= minAlignedSize || int64(binary.BigEndian.Uint32(hash[:])%spacerDistance) < headerSize+size
}
