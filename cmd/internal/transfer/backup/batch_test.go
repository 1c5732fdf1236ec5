package backup

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestBatchKeepsOnlyWholeSmallFiles(t *testing.T) {
	b := &batch{dir: filepath.Join(t.TempDir(), "batch")}
	add := func(name string, size int, failure error) error {
		return b.add(t.Context(), &dataFile{name: name, write: func(_ context.Context, w io.Writer) error {
			_, err := w.Write(make([]byte, size))
			return errors.Join(err, failure)
		}})
	}

	if err := add("large", maxBatchedFileSize+1, nil); !errors.Is(err, errTooLarge) {
		t.Errorf("a large file: %v", err)
	}
	if err := add("broken", 10, io.ErrUnexpectedEOF); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a broken file: %v", err)
	}
	if err := add("small", 10, nil); err != nil {
		t.Fatal(err)
	}
	if onDisk, _ := os.ReadDir(b.dir); len(onDisk) != 1 || len(b.files) != 1 || b.size != 10 {
		t.Errorf("the batch has %d files of %d bytes, and its directory has %v", len(b.files), b.size, onDisk)
	}
}

func TestRestoreFetchesEachBatchOnce(t *testing.T) {
	const batches = maxFetchedBatches + 1
	dumps := 0
	r := &batchReader{dir: t.TempDir(), snapshots: map[string]string{"alone": "single"}, wasTried: map[string]bool{}}
	defer r.close()
	for i := range batches + 1 {
		r.snapshots[fmt.Sprint("a", i)], r.snapshots[fmt.Sprint("b", i)] = fmt.Sprint(i), fmt.Sprint(i)
	}
	damaged := fmt.Sprint(batches)
	r.dumpAll = func(_ context.Context, id string, w io.Writer) error {
		dumps++
		out := tar.NewWriter(w)
		for _, name := range []string{"a" + id, "b" + id} {
			_ = out.WriteHeader(&tar.Header{Name: name, Size: int64(len(name))}) // Close reports an error
			_, _ = io.WriteString(out, name)
		}
		if id == damaged {
			return io.ErrUnexpectedEOF
		}
		return out.Close()
	}

	for i := range batches {
		for _, name := range []string{fmt.Sprint("b", i), fmt.Sprint("a", i)} {
			if got, err := io.ReadAll(r.find(t.Context(), name)); err != nil || string(got) != name {
				t.Errorf("%s has %q, %v", name, got, err)
			}
		}
	}
	for _, name := range []string{"alone", "a0", "a" + damaged, "b" + damaged} {
		if r.find(t.Context(), name) != nil {
			t.Errorf("%s is not left to a restic of its own", name)
		}
	}
	if dumps != batches+1 {
		t.Errorf("%d runs of restic, want %d", dumps, batches+1)
	}
}
