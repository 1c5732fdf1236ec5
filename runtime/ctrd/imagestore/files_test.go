package imagestore_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"
)

func TestMountedImages(t *testing.T) {
	h := newHost(t)
	f, ctx := h.start(t), t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	add := func(ref, base string, flatten bool, names ...string) {
		t.Helper()
		files := fstest.MapFS{}
		for _, name := range names {
			files[name] = &fstest.MapFile{Data: []byte(ref), Mode: 0o644}
		}
		var layer bytes.Buffer
		archive := tar.NewWriter(&layer)
		check(errors.Join(archive.AddFS(files), archive.Close()))
		check(f.AddLayer(ctx, &layer, ref, base, flatten))
	}
	dir := filepath.Join(string(h), "mounted")
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	wantFiles := func(want string) {
		t.Helper()
		entries, err := os.ReadDir(dir)
		check(err)
		var got string
		for _, entry := range entries {
			text, err := os.ReadFile(filepath.Join(dir, entry.Name()))
			check(err)
			got += fmt.Sprintf("%s=%s ", entry.Name(), text)
		}
		if got != want || os.WriteFile(dir+"/new", nil, 0o600) == nil {
			t.Errorf("the mount has %q, want %q and no writes", got, want)
		}
	}

	add("one", "", false, "kept", "removed")
	add("two", "one", false, ".wh.removed", "edited")
	add("three", "two", true, "edited")
	for ref, want := range map[string]string{"one": "kept=one removed=one ", "two": "edited=two kept=one ", "three": "edited=three kept=one "} {
		check(f.Mount(ctx, ref, dir))
		wantFiles(want)
	}
	if img, err := f.Image(ctx, "three"); err != nil || len(img.Config.RootFS.DiffIDs) != 1 {
		t.Errorf("the flattened image has the layers %v (%v)", img.Config.RootFS.DiffIDs, err)
	}

	var text bytes.Buffer
	check(f.CopyFile(ctx, "three", "kept", &text))
	if err := f.CopyFile(ctx, "missing", "kept", &text); text.String() != "one" || !errdefs.IsNotFound(err) {
		t.Errorf("read %q, and from a missing image: %v", &text, err)
	}

	check(f.Mount(ctx, "two", dir))
	check(f.SweepMounts(ctx))
	wantFiles("edited=two kept=one ")

	check(unix.Unmount(dir, 0)) // as a reboot does
	check(f.SweepMounts(ctx))
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the sweep has left the mount point: %v", err)
	}
}
