package ctrd

import (
	"maps"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/moby/moby/api/types/container"
)

// cgroupTree returns a directory with these files, to stand in for /sys/fs/cgroup.
func cgroupTree(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		file := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func wantUsage(t *testing.T, files map[string]string, want Usage) {
	t.Helper()
	got, err := readUsage(cgroupTree(t, files), "/m/c")
	maps.DeleteFunc(got.Memory.Stats, func(_ string, n uint64) bool { return n == 0 })
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v\ngot  %+v\nwant %+v", err, got, want)
	}
}

// The kernel of this test has no swap accounting.
func TestUsageV1(t *testing.T) {
	wantUsage(t, map[string]string{
		"cpuacct/m/c/cpuacct.usage":                 "3000000000\n",
		"cpuacct/m/c/cpuacct.usage_percpu":          "1000000000 2000000000 \n",
		"cpuacct/m/c/cpuacct.stat":                  "user 200\nsystem 100\n",
		"cpu/m/c/cpu.stat":                          "nr_periods 10\nnr_throttled 4\nthrottled_time 500\n",
		"memory/m/c/memory.usage_in_bytes":          "1048576\n",
		"memory/m/c/memory.max_usage_in_bytes":      "2097152\n",
		"memory/m/c/memory.limit_in_bytes":          "33554432\n",
		"memory/m/c/memory.failcnt":                 "3\n",
		"memory/m/c/memory.oom_control":             "oom_kill_disable 0\nunder_oom 0\noom_kill 0\n",
		"memory/m/c/memory.stat":                    "cache 4096\ntotal_inactive_file 8192\n",
		"pids/m/c/pids.current":                     "2\n",
		"pids/m/c/pids.max":                         "max\n",
		"blkio/m/c/blkio.throttle.io_service_bytes": "8:0 Read 4096\n8:0 Write 0\nTotal 4096\n",
		"blkio/m/c/blkio.throttle.io_serviced":      "8:0 Read 1\nTotal 1\n",
	}, Usage{
		CPU:        container.CPUUsage{TotalUsage: 3e9, UsageInUsermode: 2e9, UsageInKernelmode: 1e9, PercpuUsage: []uint64{1e9, 2e9}},
		Throttling: container.ThrottlingData{Periods: 10, ThrottledPeriods: 4, ThrottledTime: 500},
		Memory: container.MemoryStats{
			Usage: 1 << 20, MaxUsage: 2 << 20, Limit: 32 << 20, Failcnt: 3, Stats: map[string]uint64{"cache": 4096, "total_inactive_file": 8192},
		},
		Pids: container.PidsStats{Current: 2},
		IO: container.BlkioStats{
			IoServiceBytesRecursive: []container.BlkioStatEntry{{Major: 8, Op: "read", Value: 4096}, {Major: 8, Op: "write"}},
			IoServicedRecursive:     []container.BlkioStatEntry{{Major: 8, Op: "read", Value: 1}},
		},
	})
}

func TestUsageV2(t *testing.T) {
	wantUsage(t, map[string]string{
		"cgroup.controllers": "cpu memory pids io\n",
		"m/c/cpu.stat":       "usage_usec 3000\nuser_usec 2000\nsystem_usec 1000\nnr_periods 10\nnr_throttled 4\nthrottled_usec 5\n",
		"m/c/memory.current": "1048576\n",
		"m/c/memory.peak":    "2097152\n",
		"m/c/memory.max":     "max\n",
		"m/c/memory.events":  "low 0\nhigh 0\nmax 7\noom 2\noom_kill 1\n",
		"m/c/memory.stat":    "anon 4096\ninactive_file 8192\n",
		"m/c/pids.current":   "2\n",
		"m/c/pids.max":       "64\n",
		"m/c/io.stat":        "8:0 rbytes=4096 wbytes=0 rios=1 wios=0 dbytes=0 dios=0\n",
	}, Usage{
		CPU:        container.CPUUsage{TotalUsage: 3e6, UsageInUsermode: 2e6, UsageInKernelmode: 1e6},
		Throttling: container.ThrottlingData{Periods: 10, ThrottledPeriods: 4, ThrottledTime: 5000},
		Memory: container.MemoryStats{
			Usage: 1 << 20, Limit: math.MaxUint64, Failcnt: 2, Stats: map[string]uint64{"anon": 4096, "inactive_file": 8192},
		},
		Pids: container.PidsStats{Current: 2, Limit: 64},
		IO: container.BlkioStats{
			IoServiceBytesRecursive: []container.BlkioStatEntry{{Major: 8, Op: "read", Value: 4096}, {Major: 8, Op: "write"}},
		},
	})
}

func TestUsageWithMissingControllers(t *testing.T) {
	pids := container.PidsStats{Current: 2}
	wantUsage(t, map[string]string{"pids/m/c/pids.current": "2\n", "pids/m/c/pids.max": "max\n"}, Usage{Pids: pids})
	wantUsage(t, map[string]string{"cgroup.controllers": "pids\n", "m/c/pids.current": "2\n", "m/c/pids.max": "max\n"},
		Usage{Pids: pids, Memory: container.MemoryStats{Stats: map[string]uint64{}}})
}

func TestUsageOfRemovedCgroup(t *testing.T) {
	for _, file := range []string{"cgroup.controllers", "memory/other/memory.stat"} {
		if _, err := readUsage(cgroupTree(t, map[string]string{file: ""}), "/m/c"); err == nil {
			t.Errorf("beside %s: no error", file)
		}
	}
}
