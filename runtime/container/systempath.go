package container

import (
	"path"
	"slices"
	"strings"
)

// IsSystemPath reports whether the source of a bind gives access to the host itself, rather than to an application's data: to its
// devices, sockets, programs or running state. Such a mount is neither copied nor backed up.
func IsSystemPath(source string) bool {
	source = path.Clean(source)
	contains := func(dir string) bool { return strings.HasPrefix(source+"/", dir+"/") }
	if contains("/run/media") { // removable disks
		return false
	}

	trees := []string{
		"/bin", "/boot", "/dev", "/lib", "/lib64", "/run", "/sbin", "/usr/bin", "/usr/lib", "/usr/local/bin", "/usr/sbin", "/usr/src/kernels",
		"/etc/systemd", "/tmp/.X11-unix", "/var/cache", "/var/lock", "/var/log", "/var/run", "/var/lib/containerd", "/var/lib/docker/containers",
	}
	// An application may have a directory of its own below these, such as /etc/letsencrypt or /var/lib/mysql.
	exact := []string{
		"/", "/etc", "/tmp", "/usr", "/usr/local", "/usr/share", "/var", "/var/lib", "/var/spool", "/var/tmp",
		"/var/lib/docker", "/var/lib/docker/volumes", "/var/lib/minictl", "/var/lib/minictl/volumes",
		"/etc/group", "/etc/hostname", "/etc/hosts", "/etc/machine-id", "/etc/os-release", "/etc/passwd", "/etc/resolv.conf",
	}
	return slices.ContainsFunc(trees, contains) || slices.Contains(exact, source) || Plumbing(source) || IsSameOnAllHosts(source)
}

// MayHoldData reports whether an application may keep files of its own in the source of a bind. That is so outside the system paths,
// and also in a directory of its own among the host's logs, caches or running state.
func MayHoldData(source string) bool {
	source = path.Clean(source)
	isBelow := func(dir string) bool { return strings.HasPrefix(source, dir+"/") }
	isOwnDirectory := slices.ContainsFunc([]string{"/run", "/var/cache", "/var/log"}, isBelow) && !ShowsHost(source) && !Plumbing(source)
	return isOwnDirectory || !IsSystemPath(source)
}

// ShowsHost reports whether a bind is a view of the whole host or of its devices, as monitors and drivers have. Such a mount overlaps
// other containers' files without sharing them. Even a system path such as /run/db may hold files that two servers must not share.
func ShowsHost(source string) bool {
	source = path.Clean(source)
	return strings.HasPrefix(source+"/", "/dev/") || slices.Contains([]string{"/", "/run", "/var/run", "/run/dbus", "/run/udev"}, source)
}
