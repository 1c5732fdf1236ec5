package cgroup_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/minictl/minictl/runtime/cgroup"
)

// TestDestroy looks at the order only: what the kernel does is e2e.TestDaemonCleanup's.
func TestDestroy(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "c")
	inner := filepath.Join(dir, "init", "a.service")
	if err := os.MkdirAll(inner, 0o755); err != nil {
		t.Fatal(err)
	}

	for d, pids := range map[string]string{dir: "", inner: "41\n42\n", filepath.Dir(inner): "0\n43\n"} { // 0: of another pid namespace
		if err := os.WriteFile(filepath.Join(d, "cgroup.procs"), []byte(pids), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got := cgroup.Processes(dir)
	if slices.Sort(got); !slices.Equal(got, []int{41, 42, 43}) {
		t.Errorf("processes %v, want those of all three", got)
	}

	for _, d := range []string{dir, inner, filepath.Dir(inner)} {
		if err := os.Remove(filepath.Join(d, "cgroup.procs")); err != nil {
			t.Fatal(err)
		}
	}
	if err := cgroup.Destroy(dir); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("ended, and there: %v", err)
	}
	if err := cgroup.Destroy(dir); err != nil {
		t.Errorf("one that is gone: %v", err)
	}
}
