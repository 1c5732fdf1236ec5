package oci

import (
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/blkiodev"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/runtime/container"
)

// ValidateHost rejects security options that this host cannot enforce, and invalid block I/O limits. Limits that the
// kernel lacks only cause a warning; see [DropMissing].
func ValidateHost(h *mobycontainer.HostConfig, host Host) error {
	sec, err := container.NewSecurity(h.SecurityOpt)
	if err != nil {
		return err
	}

	if host.AppArmor == "" && sec.AppArmor != "" && sec.AppArmor != container.Unconfined {
		return fmt.Errorf("this machine does not support --security-opt apparmor=%s; leave it out: %w",
			sec.AppArmor, errdefs.ErrNotImplemented)
	}
	if err := ValidateSeccomp(sec); err != nil {
		return err
	}
	return validateBlockIO(&h.Resources)
}

const weightRange = "Range of blkio weight is from 10 to 1000"

// shmSize is docker's default size of /dev/shm in bytes.
const shmSize = 64 << 20

// Fill sets docker's defaults explicitly, so that inspect shows them.
func Fill(h *mobycontainer.HostConfig, host Host) {
	if h.ShmSize == 0 {
		h.ShmSize = shmSize
	}
	if h.IpcMode == "" {
		h.IpcMode = mobycontainer.IPCModePrivate
	}

	if h.CgroupnsMode == "" {
		// docker's default: a cgroup namespace of its own on v2, the host's on v1
		h.CgroupnsMode = mobycontainer.CgroupnsModeHost
		if host.CgroupV2 {
			h.CgroupnsMode = mobycontainer.CgroupnsModePrivate
		}
	}

	// Clients send -1 for the default swappiness, and 0 or -1 for no limit on processes.
	if s := h.MemorySwappiness; s != nil && *s < 0 {
		h.MemorySwappiness = nil
	}
	if p := h.PidsLimit; p != nil && *p <= 0 {
		h.PidsLimit = nil
	}

	if h.Privileged {
		return
	}
	if h.MaskedPaths == nil {
		h.MaskedPaths = maskedPaths()
	}
	if h.ReadonlyPaths == nil {
		h.ReadonlyPaths = readonlyPaths()
	}
}

// Warnings returns docker's warnings about settings with surprising effects.
func Warnings(h *mobycontainer.HostConfig) []string {
	out := []string{}
	if h.OomKillDisable != nil && *h.OomKillDisable && h.Memory == 0 {
		out = append(out,
			"OOM killer is disabled for the container, but no memory limit is set, this can result in the system running out of resources.")
	}
	if h.NetworkMode.IsHost() && (len(h.PortBindings) > 0 || h.PublishAllPorts) {
		out = append(out, "Published ports are discarded when using host network mode")
	}
	return out
}

// validateBlockIO checks docker's bounds, with docker's error texts.
func validateBlockIO(r *mobycontainer.Resources) error {
	bad := func(weight uint16) bool { return weight < 10 || weight > 1000 }
	if r.BlkioWeight != 0 && bad(r.BlkioWeight) {
		return fmt.Errorf("%s: %w", weightRange, errdefs.ErrInvalidArgument)
	}

	for _, list := range throttles(r) {
		if slices.Contains(list, nil) {
			return fmt.Errorf("invalid limit on a block device: null: %w", errdefs.ErrInvalidArgument)
		}
	}

	for _, d := range r.BlkioWeightDevice {
		if d == nil {
			return fmt.Errorf("invalid weight of a block device: null: %w", errdefs.ErrInvalidArgument)
		}
		if bad(d.Weight) {
			return fmt.Errorf("%s, %s has %d: %w", weightRange, d.Path, d.Weight, errdefs.ErrInvalidArgument)
		}
	}
	return nil
}

// BlockDevices returns the paths of the devices that have per-device limits.
func BlockDevices(r *mobycontainer.Resources) []string {
	paths := map[string]bool{}
	for _, d := range r.BlkioWeightDevice {
		paths[d.Path] = true
	}
	for _, list := range throttles(r) {
		for _, d := range list {
			paths[d.Path] = true
		}
	}
	return slices.Sorted(maps.Keys(paths))
}

// throttles returns the four throttle lists, in the order of specs.LinuxBlockIO.
func throttles(r *mobycontainer.Resources) [4][]*blkiodev.ThrottleDevice {
	return [4][]*blkiodev.ThrottleDevice{r.BlkioDeviceReadBps, r.BlkioDeviceWriteBps, r.BlkioDeviceReadIOps, r.BlkioDeviceWriteIOps}
}

// blockIO returns the block I/O limits, or nil if there are none. numbers has the devices' major and minor numbers, by
// path.
func blockIO(h *mobycontainer.HostConfig, numbers map[string]specs.LinuxBlockIODevice) *specs.LinuxBlockIO {
	b := &specs.LinuxBlockIO{}
	given := h.BlkioWeight > 0 || len(h.BlkioWeightDevice) > 0
	if h.BlkioWeight > 0 {
		b.Weight = &h.BlkioWeight
	}

	for _, d := range h.BlkioWeightDevice {
		b.WeightDevice = append(b.WeightDevice, specs.LinuxWeightDevice{LinuxBlockIODevice: numbers[d.Path], Weight: &d.Weight})
	}

	to := []*[]specs.LinuxThrottleDevice{
		&b.ThrottleReadBpsDevice, &b.ThrottleWriteBpsDevice, &b.ThrottleReadIOPSDevice, &b.ThrottleWriteIOPSDevice,
	}
	for i, list := range throttles(&h.Resources) {
		for _, d := range list {
			*to[i] = append(*to[i], specs.LinuxThrottleDevice{LinuxBlockIODevice: numbers[d.Path], Rate: d.Rate})
			given = true
		}
	}

	if !given {
		return nil
	}
	return b
}

// cgroupPath returns the container's cgroup, below --cgroup-parent if that is set.
func cgroupPath(in *Input) string {
	parent := in.Host.CgroupParent
	if p := in.Spec.HostConfig.CgroupParent; p != "" {
		parent = path.Clean("/" + p)
	}
	return path.Join(parent, in.Spec.ID)
}

// sysctls returns docker's defaults, overridden by the user's. In a private network namespace any user may bind any
// port and ping. The NIS domain name is a sysctl because the spec has no field for it.
func sysctls(c *mobycontainer.Config, h *mobycontainer.HostConfig, ownNet bool) map[string]string {
	out := map[string]string{}
	if ownNet {
		out["net.ipv4.ip_unprivileged_port_start"] = "0"
		out["net.ipv4.ping_group_range"] = "0 2147483647"
	}
	if c.Domainname != "" && !h.UTSMode.IsHost() {
		out["kernel.domainname"] = c.Domainname
	}
	maps.Copy(out, h.Sysctls)
	return out
}
