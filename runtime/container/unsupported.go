package container

import (
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
)

// Unsupported lists the requested options that minictl does not implement, by flag, or by API field if there is no
// flag. They are rejected rather than ignored: a limit that silently does not hold is worse than none.
func Unsupported(c *container.Config, h *container.HostConfig) []string {
	var out names
	out.add(h.VolumeDriver != "" && h.VolumeDriver != "local", "--volume-driver "+h.VolumeDriver)
	out.add(h.Cgroup != "", "--cgroup "+string(h.Cgroup))
	out.add(len(h.StorageOpt) > 0, "--storage-opt")
	out.add(!knownRuntime(h.Runtime), "--runtime "+h.Runtime)
	out.add(h.Isolation != "" && !h.Isolation.IsDefault(), "--isolation "+string(h.Isolation))
	out.add(h.UsernsMode != "" && !h.UsernsMode.IsHost(), "--userns "+string(h.UsernsMode))
	out.add(c.ArgsEscaped, "ArgsEscaped, which is for Windows")
	out.resources(&h.Resources)
	out.log(&h.LogConfig) // adds an unknown log driver

	for _, o := range h.SecurityOpt {
		kind, value, _ := cutSecurityOpt(o)
		// SELinux labels are never applied, so only the request to disable them can be met.
		out.add(kind == "label" && value != "disable", "--security-opt "+o)
	}

	for _, m := range h.Mounts {
		out.mount(&m)
	}
	return out
}

// knownRuntime reports whether name is a supported OCI runtime, installed or not.
func knownRuntime(name string) bool {
	return slices.Contains([]string{"", "runc", "io.containerd.runc.v2", "crun"}, name)
}

// names collects the flags to list in an error message.
type names []string

func (n *names) add(cond bool, name string) {
	if cond {
		*n = append(*n, name)
	}
}

// resources adds the resource limits that minictl does not implement.
func (n *names) resources(r *container.Resources) {
	n.add(r.CPURealtimePeriod != 0, "--cpu-rt-period")
	n.add(r.CPURealtimeRuntime != 0, "--cpu-rt-runtime")
	n.add(r.CPUCount != 0, "--cpu-count")
	n.add(r.CPUPercent != 0, "--cpu-percent")
	n.add(r.IOMaximumIOps != 0, "--io-maxiops")
	n.add(r.IOMaximumBandwidth != 0, "--io-maxbandwidth")
}

// FixedResources lists the flags in an update that cannot change after creation. Docker silently ignores them.
func FixedResources(r *container.Resources) []string {
	var out names
	out.resources(r)
	out.add(r.CgroupParent != "", "--cgroup-parent")
	out.add(len(r.BlkioWeightDevice) > 0, "--blkio-weight-device")
	throttles := len(r.BlkioDeviceReadBps) + len(r.BlkioDeviceWriteBps) + len(r.BlkioDeviceReadIOps) + len(r.BlkioDeviceWriteIOps)
	out.add(throttles > 0, "--device-read-bps and related flags")
	out.add(len(r.Devices) > 0, "--device")
	out.add(len(r.DeviceRequests) > 0, "--gpus and CDI devices")
	out.add(len(r.DeviceCgroupRules) > 0, "--device-cgroup-rule")
	out.add(r.MemorySwappiness != nil && *r.MemorySwappiness >= 0, "--memory-swappiness") // -1 means unset
	out.add(r.OomKillDisable != nil && *r.OomKillDisable, "--oom-kill-disable")
	out.add(len(r.Ulimits) > 0, "--ulimit")
	return out
}

// mount adds a mount's type and volume driver if minictl does not implement them.
func (n *names) mount(m *mount.Mount) {
	n.add(m.Type != mount.TypeBind && m.Type != mount.TypeTmpfs && m.Type != mount.TypeVolume, "--mount type="+string(m.Type))
	if o := m.VolumeOptions; o != nil {
		n.add(o.DriverConfig != nil && o.DriverConfig.Name != "" && o.DriverConfig.Name != "local", "--mount volume-driver")
	}
}
