package compression

import (
	"bytes"
	"compress/gzip"
	"encoding/hex"
	"errors"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
)

func gzipInPieces(t *testing.T, data []byte, piece int) []byte {
	t.Helper()
	var out bytes.Buffer
	w := NewGzipWriter(&out)
	for part := range slices.Chunk(data, piece) {
		if _, err := w.Write(part); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestGzipWriter(t *testing.T) {
	random := make([]byte, 2*gzipBlockSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)

	for name, c := range map[string]struct {
		data    []byte
		maxSize int
	}{
		"empty":      {nil, 30},
		"repetitive": {bytes.Repeat([]byte("some words "), gzipBlockSize/2), gzipBlockSize / 20},
		"random":     {random, len(random) * 101 / 100},
		"few bytes":  {hex.AppendEncode(nil, random), len(random) * 105 / 100},
	} {
		packed := gzipInPieces(t, c.data, 100_003)
		if len(packed) > c.maxSize {
			t.Errorf("%s: %d bytes have become %d", name, len(c.data), len(packed))
		}

		r, err := gzip.NewReader(bytes.NewReader(packed))
		if err != nil {
			t.Fatal(name, err)
		}
		r.Multistream(false)
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, c.data) {
			t.Errorf("%s: read %d of %d bytes: %v", name, len(got), len(c.data), err)
		}

		processors := runtime.GOMAXPROCS(1)
		if !bytes.Equal(gzipInPieces(t, c.data, 3*gzipBlockSize), packed) {
			t.Errorf("%s: the result depends on the writes or the processors", name)
		}
		runtime.GOMAXPROCS(processors)
	}
}

func TestOnlyDataWithRepetitionsIsSearched(t *testing.T) {
	random := make([]byte, gzipBlockSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	text := bytes.Repeat([]byte("some words "), gzipBlockSize/40)

	for name, c := range map[string]struct {
		data       []byte
		isSearched bool
	}{
		"random":          {random, false},
		"few bytes":       {hex.AppendEncode(nil, random[:gzipBlockSize/2]), false},
		"text":            {text, true},
		"text at the end": {slices.Concat(random[len(text):], text), true},
	} {
		block := gzipBlock{plain: c.data}
		block.deflate()
		if isSearched := bytes.Equal(block.packed, block.fastest.out.Bytes()); isSearched != c.isSearched {
			t.Errorf("%s: searched: %v", name, isSearched)
		}
	}
}

func TestGzipWriterReportsAFailedWrite(t *testing.T) {
	r, out := io.Pipe()
	_ = r.Close()
	if err := NewGzipWriter(out).Close(); !errors.Is(err, io.ErrClosedPipe) {
		t.Error(err)
	}
}
