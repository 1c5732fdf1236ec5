package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/oci"
)

// blockDevices returns the numbers of the block devices that have their own limits.
func blockDevices(r *mobycontainer.Resources) (map[string]specs.LinuxBlockIODevice, error) {
	out := map[string]specs.LinuxBlockIODevice{}
	for _, path := range oci.BlockDevices(r) {
		var st unix.Stat_t
		if err := unix.Stat(path, &st); err != nil {
			return nil, apierror.Invalid("limit block device %s: %v", path, err)
		}
		if st.Mode&unix.S_IFMT != unix.S_IFBLK {
			return nil, apierror.Invalid("limit block device %s: not a block device", path)
		}
		out[path] = specs.LinuxBlockIODevice{Major: int64(unix.Major(uint64(st.Rdev))), Minor: int64(unix.Minor(uint64(st.Rdev)))}
	}
	return out, nil
}

// hostDevices returns the devices of --device, and all the host's for a privileged container.
func hostDevices(h *mobycontainer.HostConfig) ([]oci.Device, error) {
	var out []oci.Device
	if h.Privileged {
		all, err := devicesBelow("/dev", "/dev", "rwm")
		if err != nil {
			return nil, fmt.Errorf("list this host's devices: %w", err)
		}
		out = all
	}

	for _, m := range h.Devices {
		inside, access := m.PathInContainer, m.CgroupPermissions
		if inside == "" {
			inside = m.PathOnHost
		}
		if access == "" {
			access = "rwm"
		}

		devices, err := devicesBelow(m.PathOnHost, inside, access)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, apierror.Invalid("error gathering device information while adding custom device %q: no such file or directory", m.PathOnHost)
		}
		if err == nil && len(devices) == 0 {
			return nil, apierror.Invalid("error gathering device information while adding custom device %q: not a device node", m.PathOnHost)
		}
		if err != nil {
			return nil, fmt.Errorf("look at device %s: %w", m.PathOnHost, err)
		}

		for _, d := range devices {
			if !slices.ContainsFunc(out, func(o oci.Device) bool { return o.Node.Path == d.Node.Path }) {
				out = append(out, d)
			}
		}
	}
	return out, nil
}

// devicesBelow returns the device at a path, or all devices below a directory.
// It skips terminals and shared memory, of which a container has its own.
func devicesBelow(host, inside, access string) ([]oci.Device, error) {
	if !filepath.IsAbs(host) { // an empty path would be the daemon's working directory
		return nil, fs.ErrNotExist
	}

	root, err := filepath.EvalSymlinks(host)
	if err != nil {
		return nil, err
	}

	var out []oci.Device
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			if errors.Is(err, fs.ErrNotExist) && path != root {
				return nil // a device that has just been unplugged
			}
			return err
		}

		if entry.IsDir() {
			if slices.Contains([]string{"/dev/pts", "/dev/shm", "/dev/fd", "/dev/mqueue", "/dev/.udev"}, path) {
				return fs.SkipDir
			}
			return nil
		}
		if path == "/dev/console" || path == "/dev/ptmx" {
			return nil
		}

		d, ok := device(path)
		if ok {
			d.Path = filepath.Join(inside, path[len(root):])
			out = append(out, oci.Device{Node: d, Access: access})
		}
		return nil
	})
	return out, err
}

// device describes a device node; ok is false for any other file.
func device(path string) (d specs.LinuxDevice, ok bool) {
	var st unix.Stat_t
	if unix.Lstat(path, &st) != nil {
		return d, false
	}

	switch st.Mode & unix.S_IFMT {
	case unix.S_IFCHR:
		d.Type = "c"
	case unix.S_IFBLK:
		d.Type = "b"
	default:
		return d, false
	}

	mode := os.FileMode(st.Mode & 0o777)
	d.Major, d.Minor = int64(unix.Major(uint64(st.Rdev))), int64(unix.Minor(uint64(st.Rdev)))
	d.FileMode, d.UID, d.GID = &mode, &st.Uid, &st.Gid
	return d, true
}
