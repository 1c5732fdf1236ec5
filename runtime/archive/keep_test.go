package archive

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestKeepExistingOnlyAddsFiles(t *testing.T) {
	old := newWorld(t)
	for _, name := range []string{"dir/file", "dir/sub/old", "dir/was-a-dir/inner", "dir/link/inner", "dir/only-old/inner"} {
		file := filepath.Join(old.dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte("old"), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	var packed bytes.Buffer
	if err := old.root.Pack(t.Context(), &packed, "/dir/", PackOptions{}); err != nil {
		t.Fatal(err)
	}

	w := newWorld(t)
	w.link("/", "dir/link")
	if err := os.WriteFile(filepath.Join(w.dir, "dir/was-a-dir"), []byte("new"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := w.root.Unpack(t.Context(), &packed, "/dir", UnpackOptions{KeepExisting: true, NoChown: true}); err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{
		"dir/file": "hello", "dir/was-a-dir": "new", "dir/sub/old": "old", "dir/only-old/inner": "old", "inner": "",
	} {
		if got, _ := os.ReadFile(filepath.Join(w.dir, name)); string(got) != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
	w.unharmed()
}
