package ctrd

import (
	"math"
	"os"
	"path/filepath"
	"strings"

	"github.com/containerd/cgroups/v3/cgroup1"
	statsv1 "github.com/containerd/cgroups/v3/cgroup1/stats"
	"github.com/containerd/cgroups/v3/cgroup2"
	statsv2 "github.com/containerd/cgroups/v3/cgroup2/stats"
	"github.com/moby/moby/api/types/container"
)

// Usage is a cgroup's counters in docker's form. Those of a controller that the kernel lacks are zero.
type Usage struct {
	CPU        container.CPUUsage
	Throttling container.ThrottlingData
	Memory     container.MemoryStats // without a limit, Limit exceeds any machine's memory
	Pids       container.PidsStats
	IO         container.BlkioStats
}

// Stats returns the container's resource usage. It fails once the container's cgroup is gone.
func (t *Task) Stats() (Usage, error) { return readUsage(cgroupRoot, filepath.Join("/", t.cgroup)) }

func readUsage(root, path string) (Usage, error) {
	if exists(filepath.Join(root, "cgroup.controllers")) {
		return readUsageV2(root, path)
	}
	return readUsageV1(root, path)
}

func readUsageV1(root, path string) (Usage, error) {
	// The default hierarchy would parse the mount table for each sample, and read controllers that docker does not show.
	hierarchy := func() ([]cgroup1.Subsystem, error) {
		return []cgroup1.Subsystem{
			cgroup1.NewCpu(root), cgroup1.NewCpuacct(root), cgroup1.NewMemory(root), cgroup1.NewPids(root), cgroup1.NewBlkio(root),
		}, nil
	}
	group, err := cgroup1.Load(cgroup1.StaticPath(path), cgroup1.WithHierarchy(hierarchy))
	if err != nil {
		return Usage{}, err
	}
	stats, err := group.Stat(cgroup1.IgnoreNotExist)
	if err != nil {
		return Usage{}, err
	}

	cpu, quota, memory := stats.GetCPU().GetUsage(), stats.GetCPU().GetThrottling(), stats.GetMemory().GetUsage()
	return Usage{
		CPU: container.CPUUsage{TotalUsage: cpu.Total, PercpuUsage: cpu.PerCPU, UsageInKernelmode: cpu.Kernel, UsageInUsermode: cpu.User},
		Throttling: container.ThrottlingData{
			Periods: quota.Periods, ThrottledPeriods: quota.ThrottledPeriods, ThrottledTime: quota.ThrottledTime,
		},
		Memory: container.MemoryStats{
			Usage: memory.GetUsage(), MaxUsage: memory.GetMax(), Limit: memory.GetLimit(), Failcnt: memory.GetFailcnt(),
			Stats: memoryDetailV1(stats.Memory),
		},
		Pids: container.PidsStats{Current: stats.GetPids().GetCurrent(), Limit: stats.GetPids().GetLimit()},
		IO: container.BlkioStats{
			IoServiceBytesRecursive: blkioV1(stats.GetBlkio().GetIoServiceBytesRecursive()),
			IoServicedRecursive:     blkioV1(stats.GetBlkio().GetIoServicedRecursive()),
		},
	}, nil
}

func blkioV1(entries []*statsv1.BlkIOEntry) (out []container.BlkioStatEntry) {
	for _, e := range entries {
		out = append(out, container.BlkioStatEntry{Major: e.Major, Minor: e.Minor, Op: strings.ToLower(e.Op), Value: e.Value})
	}
	return out
}

func readUsageV2(root, path string) (Usage, error) {
	// The library reports zeros for a cgroup that does not exist.
	if _, err := os.Stat(filepath.Join(root, path)); err != nil {
		return Usage{}, err
	}
	group, err := cgroup2.Load(path, cgroup2.WithMountpoint(root))
	if err != nil {
		return Usage{}, err
	}
	stats, err := group.StatFiltered(cgroup2.StatCPU | cgroup2.StatMemory | cgroup2.StatMemoryEvents | cgroup2.StatPids | cgroup2.StatIO)
	if err != nil {
		return Usage{}, err
	}

	const nanoseconds = 1000 // of a microsecond
	cpu := stats.CPU
	usage := Usage{
		CPU: container.CPUUsage{
			TotalUsage: cpu.UsageUsec * nanoseconds, UsageInKernelmode: cpu.SystemUsec * nanoseconds, UsageInUsermode: cpu.UserUsec * nanoseconds,
		},
		Throttling: container.ThrottlingData{
			Periods: cpu.NrPeriods, ThrottledPeriods: cpu.NrThrottled, ThrottledTime: cpu.ThrottledUsec * nanoseconds,
		},
		Memory: container.MemoryStats{
			Usage: stats.Memory.Usage, Limit: stats.Memory.UsageLimit, Failcnt: stats.GetMemoryEvents().GetOom(),
			Stats: memoryDetailV2(stats.Memory),
		},
		Pids: container.PidsStats{Current: stats.Pids.Current},
	}
	if stats.Pids.Limit != math.MaxUint64 { // the API has 0 for no limit
		usage.Pids.Limit = stats.Pids.Limit
	}
	for _, device := range stats.Io.Usage {
		usage.IO.IoServiceBytesRecursive = append(usage.IO.IoServiceBytesRecursive,
			container.BlkioStatEntry{Major: device.Major, Minor: device.Minor, Op: "read", Value: device.Rbytes},
			container.BlkioStatEntry{Major: device.Major, Minor: device.Minor, Op: "write", Value: device.Wbytes})
	}
	return usage, nil
}

// memoryDetailV1 returns the counters of memory.stat that docker shows, by the kernel's names.
func memoryDetailV1(m *statsv1.MemoryStat) map[string]uint64 {
	if m == nil {
		return nil
	}
	return map[string]uint64{
		"active_anon": m.ActiveAnon, "total_active_anon": m.TotalActiveAnon,
		"active_file": m.ActiveFile, "total_active_file": m.TotalActiveFile,
		"cache": m.Cache, "total_cache": m.TotalCache,
		"dirty": m.Dirty, "total_dirty": m.TotalDirty,
		"inactive_anon": m.InactiveAnon, "total_inactive_anon": m.TotalInactiveAnon,
		"inactive_file": m.InactiveFile, "total_inactive_file": m.TotalInactiveFile,
		"mapped_file": m.MappedFile, "total_mapped_file": m.TotalMappedFile,
		"pgfault": m.PgFault, "total_pgfault": m.TotalPgFault,
		"pgmajfault": m.PgMajFault, "total_pgmajfault": m.TotalPgMajFault,
		"pgpgin": m.PgPgIn, "total_pgpgin": m.TotalPgPgIn,
		"pgpgout": m.PgPgOut, "total_pgpgout": m.TotalPgPgOut,
		"rss": m.RSS, "total_rss": m.TotalRSS,
		"rss_huge": m.RSSHuge, "total_rss_huge": m.TotalRSSHuge,
		"unevictable": m.Unevictable, "total_unevictable": m.TotalUnevictable,
		"writeback": m.Writeback, "total_writeback": m.TotalWriteback,
		"hierarchical_memory_limit": m.HierarchicalMemoryLimit, "hierarchical_memsw_limit": m.HierarchicalSwapLimit,
	}
}

// memoryDetailV2 is memoryDetailV1 for cgroup v2.
func memoryDetailV2(m *statsv2.MemoryStat) map[string]uint64 {
	return map[string]uint64{
		"anon": m.Anon, "anon_thp": m.AnonThp, "active_anon": m.ActiveAnon, "inactive_anon": m.InactiveAnon,
		"file": m.File, "active_file": m.ActiveFile, "inactive_file": m.InactiveFile,
		"file_dirty": m.FileDirty, "file_mapped": m.FileMapped, "file_writeback": m.FileWriteback,
		"kernel_stack": m.KernelStack, "shmem": m.Shmem, "sock": m.Sock, "unevictable": m.Unevictable,
		"slab": m.Slab, "slab_reclaimable": m.SlabReclaimable, "slab_unreclaimable": m.SlabUnreclaimable,
		"pgfault": m.Pgfault, "pgmajfault": m.Pgmajfault, "pgrefill": m.Pgrefill, "pgscan": m.Pgscan, "pgsteal": m.Pgsteal,
		"pgactivate": m.Pgactivate, "pgdeactivate": m.Pgdeactivate, "pglazyfree": m.Pglazyfree, "pglazyfreed": m.Pglazyfreed,
		"thp_collapse_alloc": m.ThpCollapseAlloc, "thp_fault_alloc": m.ThpFaultAlloc,
		"workingset_activate": m.WorkingsetActivate, "workingset_nodereclaim": m.WorkingsetNodereclaim,
		"workingset_refault": m.WorkingsetRefault,
	}
}
