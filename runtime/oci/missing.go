package oci

import (
	"slices"

	mobycontainer "github.com/moby/moby/api/types/container"
)

// Flags that depend on the machine's kernel, as Host.Missing names them.
const (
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

// DropMissing clears the limits that the kernel does not support, so that the container still starts, and returns
// docker's warning for each. It runs at each start too, because the kernel may have changed since creation.
func DropMissing(r *mobycontainer.Resources, host Host) []string {
	var warnings []string
	drop := func(flag string, requested bool, warning string, clearLimit func()) {
		if requested && slices.Contains(host.Missing, flag) {
			clearLimit()
			warnings = append(warnings, "Your kernel does not support "+warning)
		}
	}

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
