package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/oci"
)

// cgroupParent is the parent of containers' cgroups.
const cgroupParent = "/minictl"

// cgroupRoot is where the hierarchies are mounted: v2 here, or v1 one below each name.
const cgroupRoot = "/sys/fs/cgroup"

// appArmorProfile is the profile of containers that ask for none. Docker's own is left to docker.
const appArmorProfile = "minictl-default"

// probeKernel finds the properties of this host that containers' OCI specifications depend on.
func probeKernel() (oci.Host, error) {
	h := oci.Host{CgroupParent: cgroupParent, Capabilities: boundingSet(), Rlimits: map[string]specs.POSIXRlimit{}}
	for name, which := range map[string]int{"RLIMIT_NOFILE": unix.RLIMIT_NOFILE, "RLIMIT_NPROC": unix.RLIMIT_NPROC, "RLIMIT_CORE": unix.RLIMIT_CORE} {
		var r unix.Rlimit
		if unix.Getrlimit(which, &r) == nil {
			h.Rlimits[name] = specs.POSIXRlimit{Type: name, Hard: r.Max, Soft: r.Cur}
		}
	}

	var st unix.Statfs_t
	if unix.Statfs(cgroupRoot, &st) == nil {
		h.CgroupV2 = st.Type == unix.CGROUP2_SUPER_MAGIC
	}

	h.Missing = missingLimits(cgroupRoot, h.CgroupV2)
	if !h.CgroupV2 && h.Supports(oci.FlagMemoryReservation) && ignoresSoftLimit(filepath.Join(cgroupRoot, "memory")) {
		h.Missing = append(h.Missing, oci.FlagMemoryReservation)
	}
	h.UnsupportedArchs = notRun()

	// With an invalid descriptor, this only shows whether the system call exists and is allowed.
	h.RecursiveReadOnly = errors.Is(unix.MountSetattr(-1, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}), unix.EBADF)
	var err error
	h.AppArmor, err = ctrd.LoadAppArmor(appArmorProfile)
	return h, err
}

// evidence shows that the kernel supports a limit: any one of the files is enough.
// On v2 the files exist only in child cgroups. Until a child has the controller, its name in the root's list must do.
type evidence struct {
	files      []string
	controller string // v2's; empty: the files decide
	witness    string // a file that every child with the controller has
}

// limitFiles returns the evidence for each optional limit (blkio-controller.rst, memory.rst, cgroup-v2.rst).
// The root of a v1 hierarchy has no weight files, but it has BFQ's counters.
func limitFiles(v2 bool) map[string]evidence {
	if v2 {
		rate := evidence{[]string{"*/io.max"}, "io", "*/io.stat"}
		memory := evidence{[]string{"*/memory.max"}, "memory", "*/memory.max"}
		return map[string]evidence{
			oci.FlagMemory:            memory,
			oci.FlagMemoryReservation: memory,
			oci.FlagCPUs:              {[]string{"*/cpu.max"}, "cpu", "*/cpu.weight"},
			oci.FlagCPUShares:         {[]string{"*/cpu.weight"}, "cpu", "*/cpu.weight"},
			oci.FlagCpuset:            {[]string{"*/cpuset.cpus"}, "cpuset", "*/cpuset.cpus"},
			oci.FlagPidsLimit:         {[]string{"*/pids.max"}, "pids", "*/pids.max"},
			oci.FlagBlkioWeight:       {[]string{"*/io.bfq.weight", "*/io.weight"}, "io", "*/io.stat"},
			oci.FlagBlkioWeightDevice: {[]string{"*/io.bfq.weight"}, "io", "*/io.stat"},
			oci.FlagDeviceReadBps:     rate,
			oci.FlagDeviceWriteBps:    rate,
			oci.FlagDeviceReadIOps:    rate,
			oci.FlagDeviceWriteIOps:   rate,
			oci.FlagMemorySwap:        {[]string{"*/memory.swap.max"}, "memory", "*/memory.max"},
			oci.FlagSwappiness:        {},
			oci.FlagOomKillDisable:    {},
		}
	}

	const bfq = "blkio/blkio.bfq.io_serviced"
	out := map[string]evidence{}
	for flag, files := range map[string][]string{
		oci.FlagMemory:            {"memory/memory.limit_in_bytes"},
		oci.FlagMemoryReservation: {"memory/memory.soft_limit_in_bytes"},
		oci.FlagCPUs:              {"cpu*/cpu.cfs_quota_us"}, // often mounted as cpu,cpuacct
		oci.FlagCPUShares:         {"cpu*/cpu.shares"},
		oci.FlagCpuset:            {"cpuset/cpuset.cpus"},
		oci.FlagPidsLimit:         {"pids/tasks"}, // the root has no pids.max
		oci.FlagBlkioWeight:       {"blkio/*/blkio.weight", "blkio/*/blkio.bfq.weight", bfq},
		oci.FlagBlkioWeightDevice: {"blkio/*/blkio.weight_device", "blkio/*/blkio.bfq.weight_device", bfq},
		oci.FlagDeviceReadBps:     {"blkio/blkio.throttle.read_bps_device"},
		oci.FlagDeviceWriteBps:    {"blkio/blkio.throttle.write_bps_device"},
		oci.FlagDeviceReadIOps:    {"blkio/blkio.throttle.read_iops_device"},
		oci.FlagDeviceWriteIOps:   {"blkio/blkio.throttle.write_iops_device"},
		oci.FlagSwappiness:        {"memory/memory.swappiness"},
		oci.FlagOomKillDisable:    {"memory/memory.oom_control"},
		oci.FlagMemorySwap:        {"memory/memory.memsw.limit_in_bytes", "memory/*/memory.memsw.limit_in_bytes"},
	} {
		out[flag] = evidence{files: files}
	}
	return out
}

// missingLimits returns the limits that the kernel lacks.
func missingLimits(root string, v2 bool) []string {
	exists := func(pattern string) bool {
		found, _ := filepath.Glob(filepath.Join(root, pattern)) // errs only on a bad pattern
		return len(found) > 0
	}

	list, _ := os.ReadFile(filepath.Join(root, "cgroup.controllers")) // v2's alone
	controllers := strings.Fields(string(list))
	var out []string
	for flag, e := range limitFiles(v2) {
		unknown := e.controller != "" && !exists(e.witness) && slices.Contains(controllers, e.controller)
		if !unknown && !slices.ContainsFunc(e.files, exists) {
			out = append(out, flag)
		}
	}

	slices.Sort(out)
	return out
}

// ignoresSoftLimit reports whether a v1 memory hierarchy lacks soft limits.
// Newer kernels keep the file and accept writes without effect, so the limit is tried on an empty cgroup.
func ignoresSoftLimit(hierarchy string) bool {
	dir, err := os.MkdirTemp(hierarchy, "minictl-probe")
	if err != nil {
		return false // unknown: the OCI runtime reports what it cannot set
	}
	defer os.Remove(dir)

	const limit = "16777216\n"
	file := filepath.Join(dir, "memory.soft_limit_in_bytes")
	if err := os.WriteFile(file, []byte(limit), 0); err != nil {
		return true
	}

	got, err := os.ReadFile(file)
	return err != nil || string(got) != limit
}

// boundingSet returns the daemon's capability bounding set (capabilities(7)).
func boundingSet() []string {
	self, err := procfs.Self()
	if err != nil {
		return nil
	}
	status, err := self.NewStatus()
	if err != nil {
		return nil
	}
	return oci.CapabilityNames(status.CapBnd)
}
