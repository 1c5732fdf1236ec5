package container

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLocalDest(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	link := func(to, name string) {
		if err := os.Symlink(to, name); err != nil {
			t.Fatal(err)
		}
	}

	if err := os.Mkdir("folder", 0o755); err != nil {
		t.Fatal(err)
	}

	link("folder", "toFolder")
	link("missing", "dangling")
	link("loop", "loop")
	for _, c := range []struct {
		dest, real    string
		exists, isDir bool
		fails         bool
	}{
		{"folder", "folder", true, true, false},
		{"toFolder", "folder", true, true, false},
		{"dangling", "missing", false, false, false},
		{"new", "new", false, false, false},
		{"none/new", "", false, false, true},
		{"loop", "", false, false, true},
	} {
		real, exists, isDir, err := localDest(c.dest)
		if (err != nil) != c.fails || err == nil && (real != filepath.Join(dir, c.real) || exists != c.exists || isDir != c.isDir) {
			t.Errorf("%s: %s %v %v %v", c.dest, real, exists, isDir, err)
		}
	}
}
