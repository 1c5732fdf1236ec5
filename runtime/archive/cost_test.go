package archive

import (
	"bytes"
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

func BenchmarkPack(b *testing.B) {
	w := smallFiles(b, 5000)
	for b.Loop() {
		if err := w.root.Pack(b.Context(), io.Discard, "dir", PackOptions{Name: "dir", Exact: true}); err != nil {
			b.Fatal(err)
		}
	}
}
