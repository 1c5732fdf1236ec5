package imagestore

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
)

func TestPathsToSync(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	err := errors.Join(os.Mkdir(in("a"), 0o755), os.WriteFile(in("a/file"), nil, 0o644), syscall.Mkfifo(in("fifo"), 0o644),
		os.Symlink("/missing", in("link")))
	if err != nil {
		t.Fatal(err)
	}

	want := []string{in(".."), in("../.."), dir, in("a"), in("a/file")}
	if got, err := pathsToSync(dir); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}

	for i := range freeSyncs {
		if err := os.Link(in("a/file"), in("small"+strconv.Itoa(i))); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := pathsToSync(dir); !errors.Is(err, errManySmallFiles) {
		t.Errorf("with many small files: %v", err)
	}
}
