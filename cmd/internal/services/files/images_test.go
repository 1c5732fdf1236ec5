package files

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/moby/moby/api/types/mount"
)

func TestSubpathStaysInItsImage(t *testing.T) {
	outside := t.TempDir()
	root := filepath.Join(outside, "image")
	if err := os.MkdirAll(root+"/files", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(outside, root+"/link"); err != nil {
		t.Fatal(err)
	}

	for subpath, isValid := range map[string]bool{"": true, "files": true, "link": false, "..": false, "missing": false} {
		if source, err := pathInImage(root, &mount.ImageOptions{Subpath: subpath}); (err == nil) != isValid {
			t.Errorf("%q is at %q: %v", subpath, source, err)
		}
	}
}
