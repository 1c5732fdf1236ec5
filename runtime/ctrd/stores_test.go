package ctrd

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/minictl/minictl/testing/need"
)

func TestCleanupDeletesOnlyRemovedLayers(t *testing.T) {
	need.Root(t)
	ctx := t.Context()
	layers, err := newOverlayLayers(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer layers.Close()

	dirs := map[string]string{}
	for _, name := range []string{"kept", "removed"} {
		mounts, err := layers.Prepare(ctx, name, "")
		if err != nil {
			t.Fatal(err)
		}
		dir := mounts[0].Source
		dirs[name] = dir
		err = errors.Join(os.MkdirAll(dir+"/a/b", 0o755), os.WriteFile(dir+"/a/b/f", nil, 0o644), os.Symlink(dirs["kept"], dir+"/a/link"))
		if err != nil {
			t.Fatal(err)
		}
	}

	if err := errors.Join(layers.Remove(ctx, "removed"), layers.Cleanup(ctx)); err != nil {
		t.Fatal(err)
	}
	_, kept := os.Stat(dirs["kept"] + "/a/b/f")
	if _, removed := os.Stat(filepath.Dir(dirs["removed"])); kept != nil || removed == nil {
		t.Errorf("the kept layer: %v; the removed one: %v", kept, removed)
	}
}
