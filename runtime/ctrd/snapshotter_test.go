package ctrd

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
)

// Containers run on a file system that overlayfs rejects as upper directory, such as overlayfs itself. Their layers can
// still be removed after the data root has moved to a supported one.
func TestRefusedByOverlayfs(t *testing.T) {
	h := newHost(t)
	root := filepath.Join(h.Base, "root")
	var dirs []string
	for _, name := range []string{"low", "up", "work", "root"} {
		dirs = append(dirs, filepath.Join(h.Base, name))
		if err := os.Mkdir(dirs[len(dirs)-1], 0o700); err != nil {
			t.Fatal(err)
		}
	}

	if err := syscall.Mount("overlay", root, "overlay", 0, "lowerdir="+dirs[0]+",upperdir="+dirs[1]+",workdir="+dirs[2]); err != nil {
		t.Fatal(err)
	}

	// Detach, because another process may be scanning all mounts.
	unmount := sync.OnceFunc(func() {
		if err := syscall.Unmount(root, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount: %v", err)
		}
	})
	t.Cleanup(unmount)

	r := h.start(t)
	if got := r.Snapshotter(); got != "native" {
		t.Errorf("snapshotter %q", got)
	}

	img := busybox(t, r)
	id, task := create(t, r, h, img, TaskOptions{}, "sh", "-c", "echo new > /file; exit 7")
	exit := task.Wait()
	if err := task.Start(t.Context()); err != nil {
		t.Fatal(err)
	}

	if st := waitExit(t, exit); st.Code != 7 {
		t.Errorf("exit %+v", st)
	}
	if _, err := task.Delete(t.Context()); err != nil {
		t.Error(err)
	}

	changes, err := r.Changes(t.Context(), id, func(string) bool { return false })
	if err != nil || !slices.Contains(changes, Change{"/file", Added}) {
		t.Errorf("changes %v, %v", changes, err)
	}

	// The same content on the file system below.
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}

	unmount()
	if err := errors.Join(os.Remove(root), os.Rename(dirs[1], root)); err != nil {
		t.Fatal(err)
	}

	r = h.start(t)
	if got := r.Snapshotter(); got != "overlayfs" {
		t.Errorf("snapshotter %q", got)
	}

	if err := r.RootFS(t.Context(), id, func(dir string) error {
		text, err := os.ReadFile(filepath.Join(dir, "file"))
		if string(text) != "new\n" {
			t.Errorf("the container's file: %q", text)
		}
		return err
	}); err != nil {
		t.Error(err)
	}

	if err := r.Remove(t.Context(), id); err != nil {
		t.Error(err)
	}
	if _, err := r.client.SnapshotService("native").Stat(r.ctx(t.Context()), id); err == nil {
		t.Error("its layer stays")
	}
}
