package ctrd

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRemoveOldShims(t *testing.T) {
	root := t.TempDir()
	dir, bundle := filepath.Join(root, "shims"), filepath.Join(root, "io.containerd.runtime.v2.task", Namespace, "box")
	err := errors.Join(os.MkdirAll(dir, 0o700), os.MkdirAll(bundle, 0o700),
		os.WriteFile(filepath.Join(bundle, "shim-binary-path"), []byte(filepath.Join(dir, "used.sh")), 0o600))
	for _, name := range []string{"current", "current.sh", "old", "old.sh", "used", "used.sh"} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}

	r := &Runtime{cfg: Config{Root: root, State: root}, shim: filepath.Join(dir, "current"), launcher: filepath.Join(dir, "current.sh")}
	r.removeOldShims(dir)
	if left, _ := fs.Glob(os.DirFS(dir), "*"); strings.Join(left, " ") != "current current.sh used used.sh" {
		t.Errorf("left: %v", left)
	}
}
