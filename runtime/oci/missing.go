package oci

import (
	"slices"

	mobycontainer "github.com/moby/moby/api/types/container"
)

// Flags that depend on the machine's kernel, as Host.Missing names them.
const (
	FlagMemory            = "--memory"
	FlagCPUs              = "--cpus" // with --cpu-period and --cpu-quota
	FlagCPUShares         = "--cpu-shares"
	FlagCpuset            = "--cpuset-cpus" // with --cpuset-mems
	FlagPidsLimit         = "--pids-limit"
	FlagBlkioWeight       = "--blkio-weight"
	FlagBlkioWeightDevice = "--blkio-weight-device"
	FlagDeviceReadBps     = "--device-read-bps"
	FlagDeviceWriteBps    = "--device-write-bps"
	FlagDeviceReadIOps    = "--device-read-iops"
	FlagDeviceWriteIOps   = "--device-write-iops"
	FlagMemoryReservation = "--memory-reservation"
	FlagSwappiness        = "--memory-swappiness"
	FlagOomKillDisable    = "--oom-kill-disable"
	FlagMemorySwap        = "--memory-swap"
)

// Supports reports whether the kernel has the limit that a flag sets.
func (h Host) Supports(flag string) bool { return !slices.Contains(h.Missing, flag) }

// enableMemory is the cure for a missing memory controller, which Raspberry Pi OS switches off by default.
const enableMemory = "On a Raspberry Pi, add cgroup_enable=memory to the line in /boot/firmware/cmdline.txt; " +
	"elsewhere, remove cgroup_disable=memory from the kernel's command line. Then reboot."

// MissingControllers returns a warning, with its cure, for each of the usual limits that the kernel lacks.
func MissingControllers(host Host) (warnings []string) {
	enable := func(controller, option string) string {
		return "Boot a kernel that has " + option + ", without cgroup_disable=" + controller + "."
	}

	for _, limit := range []struct{ flag, name, cure string }{
		{FlagMemory, "memory limit", enableMemory},
		{FlagCPUs, "cpu cfs quota", enable("cpu", "CONFIG_CFS_BANDWIDTH")},
		{FlagCPUShares, "cpu shares", enable("cpu", "CONFIG_FAIR_GROUP_SCHED")},
		{FlagCpuset, "cpuset", enable("cpuset", "CONFIG_CPUSETS")},
		{FlagPidsLimit, "pids limit", enable("pids", "CONFIG_CGROUP_PIDS")},
	} {
		if !host.Supports(limit.flag) {
			warnings = append(warnings, "No "+limit.name+" support, so "+limit.flag+" has no effect. "+limit.cure)
		}
	}
	return warnings
}

// DropMissing clears the limits that the kernel does not support, so that the container still starts, and returns
// docker's warning for each. It runs at each start too, because the kernel may have changed since creation.
func DropMissing(r *mobycontainer.Resources, host Host) []string {
	var warnings []string
	drop := func(flag string, requested bool, warning string, clearLimit func()) {
		if requested && !host.Supports(flag) {
			clearLimit()
			warnings = append(warnings, "Your kernel does not support "+warning)
		}
	}

	drop(FlagMemory, r.Memory > 0 || r.MemorySwap > 0,
		"memory limit capabilities or the cgroup is not mounted. Limitation discarded. "+enableMemory,
		func() { r.Memory, r.MemorySwap = 0, 0 })
	// A MemorySwap of -1 means unlimited swap. 0 asks for a limit too: docker's default of as much swap as memory.
	drop(FlagMemorySwap, r.Memory > 0 && r.MemorySwap != -1,
		"swap limit capabilities or the cgroup is not mounted. Memory limited without swap.",
		func() { r.MemorySwap = -1 })
	drop(FlagMemoryReservation, r.MemoryReservation > 0,
		"memory soft limit capabilities or the cgroup is not mounted. Limitation discarded.",
		func() { r.MemoryReservation = 0 })
	drop(FlagSwappiness, r.MemorySwappiness != nil && *r.MemorySwappiness >= 0,
		"memory swappiness capabilities or the cgroup is not mounted. Memory swappiness discarded.",
		func() { r.MemorySwappiness = nil })
	drop(FlagOomKillDisable, r.OomKillDisable != nil && *r.OomKillDisable,
		"OomKillDisable. OomKillDisable discarded.",
		func() { r.OomKillDisable = nil })

	drop(FlagCPUs, r.NanoCPUs > 0 || r.CPUPeriod != 0 || r.CPUQuota != 0,
		"CPU CFS scheduler. CPU period/quota discarded.",
		func() { r.NanoCPUs, r.CPUPeriod, r.CPUQuota = 0, 0, 0 })
	drop(FlagCPUShares, r.CPUShares > 0,
		"CPU shares or the cgroup is not mounted. Shares discarded.",
		func() { r.CPUShares = 0 })
	drop(FlagCpuset, r.CpusetCpus != "" || r.CpusetMems != "",
		"cpuset or the cgroup is not mounted. Cpuset discarded.",
		func() { r.CpusetCpus, r.CpusetMems = "", "" })
	drop(FlagPidsLimit, r.PidsLimit != nil && *r.PidsLimit > 0,
		"PIDs limit capabilities or the cgroup is not mounted. PIDs limit discarded.",
		func() { r.PidsLimit = nil })

	drop(FlagBlkioWeight, r.BlkioWeight != 0,
		"Block I/O weight or the cgroup is not mounted. Weight discarded.",
		func() { r.BlkioWeight = 0 })
	drop(FlagBlkioWeightDevice, len(r.BlkioWeightDevice) > 0,
		"Block I/O weight_device or the cgroup is not mounted. Weight-device discarded.",
		func() { r.BlkioWeightDevice = nil })
	drop(FlagDeviceReadBps, len(r.BlkioDeviceReadBps) > 0,
		"BPS Block I/O read limit or the cgroup is not mounted. Block I/O BPS read limit discarded.",
		func() { r.BlkioDeviceReadBps = nil })
	drop(FlagDeviceWriteBps, len(r.BlkioDeviceWriteBps) > 0,
		"BPS Block I/O write limit or the cgroup is not mounted. Block I/O BPS write limit discarded.",
		func() { r.BlkioDeviceWriteBps = nil })
	drop(FlagDeviceReadIOps, len(r.BlkioDeviceReadIOps) > 0,
		"IOPS Block read limit or the cgroup is not mounted. Block I/O IOPS read limit discarded.",
		func() { r.BlkioDeviceReadIOps = nil })
	drop(FlagDeviceWriteIOps, len(r.BlkioDeviceWriteIOps) > 0,
		"IOPS Block write limit or the cgroup is not mounted. Block I/O IOPS write limit discarded.",
		func() { r.BlkioDeviceWriteIOps = nil })

	return warnings
}
