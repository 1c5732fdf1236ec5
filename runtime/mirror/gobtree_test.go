package mirror

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/testing/need"
)

// fillLikeGobRepository makes the files of a version of testdata/gob, which release 0.4.0 has written.
func fillLikeGobRepository(t *testing.T, dir string, version byte) {
	t.Helper()
	table := append(bytes.Repeat([]byte("row "), blockSize/4), version)
	must(t, os.Mkdir(dir+"/a", 0o700), os.WriteFile(dir+"/a/table", table, 0o600), os.Link(dir+"/a/table", dir+"/link"))
	must(t, os.WriteFile(dir+"/hole", []byte("x"), 0o600), os.Truncate(dir+"/hole", 100), os.Symlink("a/table", dir+"/symlink"))
	must(t, unix.Setxattr(dir+"/hole", "user.note", []byte("kept"), 0), os.Lchown(dir+"/hole", 7, 8), os.Chmod(dir, 0o750))
	for _, name := range []string{"a/table", "a", "hole", "symlink", "."} {
		times := []unix.Timespec{{Sec: 1}, {Sec: 1_700_000_000, Nsec: 5}}
		must(t, unix.UtimesNanoAt(unix.AT_FDCWD, filepath.Join(dir, name), times, unix.AT_SYMLINK_NOFOLLOW))
	}
}

func TestGobTreesOpenAndServeAsBase(t *testing.T) {
	need.Root(t) // who owns the files
	h := newHistory(t, t.TempDir())
	must(t, os.CopyFS(string(h.Repository), os.DirFS("testdata/gob")))
	const first, second = 2, 4
	older := t.TempDir()
	fillLikeGobRepository(t, older, 1)
	fillLikeGobRepository(t, h.dir, 2)

	h.last = second
	third := h.snap()
	summary, err := h.Summary(t.Context(), third)
	must(t, err)
	if h.sent > 4096 || summary.AddedAfter(second) != 0 {
		t.Errorf("unchanged data: sent %d bytes, and added %d", h.sent, summary.AddedAfter(second))
	}

	must(t, h.Sweep(t.Context(), []int{first, second, third}))
	for n, dir := range map[int]string{first: older, second: h.dir, third: h.dir} {
		if got, want := h.restored(t, n), listing(t, dir); got != want {
			t.Errorf("version %d:\n%swant:\n%s", n, got, want)
		}
	}

	must(t, os.WriteFile(h.path(first, treeExt), []byte("\x1f\x8bdamaged"), 0o600))
	if err := h.Check(first); !errdefs.IsDataLoss(err) {
		t.Errorf("a damaged list is read with %v", err)
	}
}

// FuzzTreeFile checks that a tree file of either format is read, or else reported as damaged.
func FuzzTreeFile(f *testing.F) {
	old, err := os.ReadFile("testdata/gob/2.tree")
	must(f, err)
	f.Add(old)

	var current bytes.Buffer
	tree := newTreeWriter(&current)
	must(f, tree.add(&row{Path: ".", Entry: &entry{Name: ".", Mode: unix.S_IFDIR}}), tree.add(&row{Entry: &entry{}}), tree.finish())
	f.Add(current.Bytes())

	f.Fuzz(func(t *testing.T, data []byte) {
		repo := Repository(t.TempDir())
		must(t, os.WriteFile(repo.path(1, treeExt), data, 0o600))
		if _, err := repo.Summary(t.Context(), 1); err != nil && !errdefs.IsDataLoss(err) {
			t.Errorf("summary: %v", err)
		}
		if _, err := repo.Verify(t.Context(), 1); err != nil && !errdefs.IsDataLoss(err) {
			t.Errorf("verify: %v", err)
		}
	})
}
