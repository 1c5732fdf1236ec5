package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"
)

// countedStream counts the calls, each of which would be a system call on a socket.
type countedStream struct {
	data  bytes.Buffer
	calls int
}

func (s *countedStream) Write(b []byte) (int, error) { s.calls++; return s.data.Write(b) }
func (s *countedStream) Read(b []byte) (int, error)  { s.calls++; return s.data.Read(b) }

func smallFiles(t testing.TB, n int) *world {
	t.Helper()
	w := newWorld(t)
	for i := range n {
		if err := os.WriteFile(filepath.Join(w.dir, "dir", strconv.Itoa(i)), make([]byte, 1000), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return w
}

func TestSmallFilesShareCallsAndBuffers(t *testing.T) {
	const files = 300
	var stream countedStream
	if err := smallFiles(t, files).root.Pack(t.Context(), &stream, "dir", PackOptions{Name: "dir"}); err != nil {
		t.Fatal(err)
	}
	most := stream.data.Len()/batchSize + 2
	if stream.calls > most {
		t.Errorf("%d writes, want at most %d", stream.calls, most)
	}

	stream.calls = 0
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := newWorld(t).root.Unpack(t.Context(), &stream, "/", UnpackOptions{NoChown: true}); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)

	if stream.calls > most {
		t.Errorf("%d reads, want at most %d", stream.calls, most)
	}
	if perFile := (after.TotalAlloc - before.TotalAlloc) / files; perFile > 16<<10 {
		t.Errorf("%d bytes are allocated for each file", perFile)
	}
}

func TestQueuedAndLargeFilesKeepTheirOrderAndContents(t *testing.T) {
	const files = 3 * maxQueuedEntries
	contentsOf := func(i int) []byte {
		if i%(maxQueuedEntries+50) == maxQueuedEntries+49 { // after the queue was full
			return bytes.Repeat([]byte{byte(i)}, maxQueuedFile+1)
		}
		return bytes.Repeat([]byte{byte(i)}, i)
	}
	w := newWorld(t)
	dir := filepath.Join(w.dir, "mixed")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for i := range files {
		if err := os.WriteFile(fmt.Sprintf("%s/%04d", dir, i), contentsOf(i), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	var packed bytes.Buffer
	if err := w.root.Pack(t.Context(), &packed, "mixed", PackOptions{Exact: true}); err != nil {
		t.Fatal(err)
	}
	entries := tar.NewReader(&packed)
	for i := range files {
		h, nextErr := entries.Next()
		contents, err := io.ReadAll(entries)
		if nextErr != nil || err != nil || h.Name != fmt.Sprintf("%04d", i) || !bytes.Equal(contents, contentsOf(i)) {
			t.Fatalf("entry %d is %v, with %d bytes: %v, %v", i, h, len(contents), nextErr, err)
		}
	}

	reader, broken := io.Pipe()
	reader.Close()
	if err := w.root.Pack(t.Context(), broken, "mixed", PackOptions{}); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("into a closed pipe: %v", err)
	}
}

func BenchmarkPack(b *testing.B) {
	w := smallFiles(b, 5000)
	for b.Loop() {
		if err := w.root.Pack(b.Context(), io.Discard, "dir", PackOptions{Name: "dir", Exact: true}); err != nil {
			b.Fatal(err)
		}
	}
}
