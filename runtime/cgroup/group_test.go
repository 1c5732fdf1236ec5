package cgroup_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/runtime/cgroup"
	"github.com/minictl/minictl/testing/need"
)

func TestStackPathStaysBelowItsParent(t *testing.T) {
	if got := cgroup.StackPath("minictl", "../a/b"); filepath.Dir(got) != "/minictl" {
		t.Errorf("the path is %s", got)
	}
}

func TestQuotaWithinALimit(t *testing.T) {
	for period, want := range map[int64]int64{0: 50_000, 20_000: 10_000, 1000: 0} {
		if got := (cgroup.Quota{Time: 1e6, Period: period}).Within(cgroup.Limits{NanoCPUs: 5e8}); got.Time != want {
			t.Errorf("with a period of %d, the time is %d, want %d", period, got.Time, want)
		}
	}
}

func TestFilesOfV2(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"cgroup.controllers": "", "memory.max": "", "memory.swap.max": "", "cpu.max": "", "memory.swap.current": "4\n",
		"memory.stat": "anon 100\nfile 7000\nshmem 20\nanon_thp 50\n", "memory.events.local": "max 90\noom 3\noom_kill 0\n",
	} {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	g := cgroup.GroupAt(root, "/")
	if err := g.SetLimits(cgroup.Limits{Memory: 8 << 20, NanoCPUs: 15e8}, nil); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"memory.max": "8388608", "memory.swap.max": "0", "cpu.max": "150000"} {
		if got, _ := os.ReadFile(filepath.Join(root, name)); string(got) != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if g.Memory() != 124 || g.MemoryLimitHits() != 3 {
		t.Errorf("it uses %d bytes, and has hit its limit %d times", g.Memory(), g.MemoryLimitHits())
	}
	if err := g.SetLimits(cgroup.Limits{Pids: 5}, nil); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a limit without its controller: %v", err)
	}
}

// newGroup makes a real cgroup with a child named c. It returns the child's directories.
func newGroup(t *testing.T) (g cgroup.Group, childDirs []string) {
	t.Helper()
	need.Root(t)
	const root = "/sys/fs/cgroup"
	name := fmt.Sprint("minictl-test-limits-", os.Getpid())

	hierarchies := []string{root + "/memory", root + "/cpu", root + "/pids"}
	if _, err := os.Stat(root + "/cgroup.controllers"); err == nil {
		hierarchies = []string{root}
		_ = os.WriteFile(root+"/cgroup.subtree_control", []byte("+memory +cpu +pids"), 0) // SetLimits fails without them
	}
	for _, hierarchy := range hierarchies {
		child := filepath.Join(hierarchy, name, "c")
		if err := os.MkdirAll(child, 0o755); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cgroup.Destroy(filepath.Dir(child)) })
		childDirs = append(childDirs, child)
	}
	return cgroup.GroupAt(root, name), childDirs
}

// startHog starts a process in the cgroup at dir, and returns once the process has filled its memory.
func startHog(t *testing.T, dir, size, oomScoreAdj string) *exec.Cmd {
	t.Helper()
	// dd keeps its buffer for as long as its output is not read.
	const script = `echo $$ >"$0/cgroup.procs" && echo $2 >/proc/$$/oom_score_adj && exec dd if=/dev/zero bs=$1`
	hog := exec.Command("sh", "-c", script, dir, size, oomScoreAdj)
	out, err := hog.StdoutPipe()
	if err = errors.Join(err, hog.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = hog.Process.Kill(), hog.Wait() })
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return hog
}

func TestLowerLimitKills(t *testing.T) {
	g, dirs := newGroup(t)
	hog := startHog(t, dirs[0], "40M", "1000")

	for _, limit := range []int64{100 << 20, 200 << 20, 0, 90 << 20, 8 << 20} {
		if len(cgroup.Processes(dirs[0])) == 0 {
			t.Fatalf("the process was killed before the limit of %d", limit)
		}
		if err := g.SetLimits(cgroup.Limits{Memory: limit}, nil); err != nil || g.MemoryLimit() != limit {
			t.Fatalf("the limit is %d, want %d: %v", g.MemoryLimit(), limit, err)
		}
	}
	if err := hog.Wait(); err == nil || hog.ProcessState.Exited() {
		t.Errorf("the process has ended with %v, want a kill", err)
	}
}

func TestLowerLimitSparesAProtectedProcess(t *testing.T) {
	g, dirs := newGroup(t)
	database := startHog(t, dirs[0], "40M", "200")
	startHog(t, dirs[0], "20M", "1000")

	if err := g.SetLimits(cgroup.Limits{Memory: 52 << 20}, nil); err != nil {
		t.Fatal(err)
	}
	if left := cgroup.Processes(dirs[0]); !slices.Contains(left, database.Process.Pid) {
		t.Errorf("the processes %v are left, want %d", left, database.Process.Pid)
	}
}

// In a rolling update, one container's cgroup is removed while another container starts.
func TestChildThatIsRemovedMeanwhile(t *testing.T) {
	_, dirs := newGroup(t)
	removed, err := os.Open(filepath.Join(dirs[0], "cgroup.procs"))
	if err != nil {
		t.Fatal(err)
	}
	defer removed.Close()

	// The link leads to a file that the kernel has found before the removal.
	root := t.TempDir()
	link := filepath.Join(root, "cpu/c/cpu.cfs_quota_us")
	target := fmt.Sprint("/proc/self/fd/", removed.Fd())
	if err := errors.Join(os.Remove(dirs[0]), os.MkdirAll(filepath.Dir(link), 0o755), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	if err := cgroup.GroupAt(root, "/").SetLimits(cgroup.Limits{}, map[string]cgroup.Quota{"c": {Time: 80_000}}); err != nil {
		t.Error(err)
	}
}

func TestCPULimitBelowAChildsQuota(t *testing.T) {
	g, dirs := newGroup(t)
	quotas := map[string]cgroup.Quota{"c": {Time: 80_000}}
	for _, cpus := range []int64{0, 5e8, 1e9} {
		if err := g.SetLimits(cgroup.Limits{NanoCPUs: cpus}, quotas); err != nil {
			t.Fatalf("%d nanoCPUs: %v", cpus, err)
		}
	}

	if isV1 := len(dirs) > 1; isV1 {
		if got, _ := os.ReadFile(dirs[1] + "/cpu.cfs_quota_us"); strings.TrimSpace(string(got)) != "80000" {
			t.Errorf("the child's quota is %s, want its own again", got)
		}
	}
}
