package archive

import (
	"bytes"
	"testing"

	"golang.org/x/sys/unix"
)

// countedZeros is a file that counts the bytes that are read from it.
type countedZeros struct{ read int64 }

func (z *countedZeros) ReadAt(p []byte, _ int64) (int, error) {
	clear(p)
	z.read += int64(len(p))
	return len(p), nil
}

func TestWriterSpendsNothingOnLargeHoles(t *testing.T) {
	const size, extra = 1 << 30, 10
	var data []Extent
	for i := range int64(maxExtents + extra - 1) {
		data = append(data, Extent{2 * i, 2*i + 1})
	}
	data = append(data, Extent{size / 2, size/2 + 1})

	var body countedZeros
	var archive bytes.Buffer
	out := NewAlignedWriter(t.Context(), &archive)
	if err := out.Add(File{Name: "disk", Stat: unix.Stat_t{Mode: unix.S_IFREG, Size: size}, Data: data, Body: &body}); err != nil {
		t.Fatal(err)
	}
	if want := int64(len(data) + extra); body.read != want || archive.Len() > 1<<20 {
		t.Errorf("read %d bytes, want %d; wrote %d", body.read, want, archive.Len())
	}
}
