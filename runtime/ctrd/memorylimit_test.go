package ctrd

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/minictl/minictl/runtime/cgroup"
)

func TestOldHitsExplainNoKill(t *testing.T) {
	hits := limitHits{count: 5}
	now := time.Unix(1e9, 0)
	for i, step := range []struct {
		after time.Duration
		count int64
		want  bool
	}{{0, 5, false}, {time.Second, 6, true}, {10 * time.Second, 6, true}, {hitWindow, 6, false}} {
		now = now.Add(step.after)
		if got := hits.observe(step.count, now); got != step.want {
			t.Errorf("step %d: got %t", i, got)
		}
	}
}

func TestCleanUpFindsAStacksContainer(t *testing.T) {
	h := newHost(t)
	hierarchy := filepath.Join(cgroupRoot, "pids")
	if !exists(hierarchy) {
		hierarchy = cgroupRoot
	}
	t.Cleanup(func() { _ = cgroup.Destroy(filepath.Join(hierarchy, h.Cgroup)) })

	cfg := Config{Root: t.TempDir(), State: t.TempDir(), SocketDir: t.TempDir(), External: "none", CgroupParent: h.Cgroup}
	for _, dir := range []string{filepath.Join(hierarchy, cgroup.StackPath(h.Cgroup, "acme"), "abc"), offline(cfg).bundle("abc")} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := CleanUp(t.Context(), cfg); err != nil || len(cgroupDirs(h.Cgroup)) > 0 {
		t.Errorf("%v is left: %v", cgroupDirs(h.Cgroup), err)
	}
}
