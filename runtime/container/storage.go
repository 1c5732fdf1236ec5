package container

import (
	"path"
	"slices"
	"strings"
)

// Plumbing reports whether a host path holds no data. Few people bother to mount these read-only.
func Plumbing(source string) bool {
	source = path.Clean(source)
	return strings.HasSuffix(source, ".sock") || slices.ContainsFunc([]string{"/proc/", "/sys/", "/etc/localtime/", "/etc/timezone/"},
		func(dir string) bool { return strings.HasPrefix(source+"/", dir) })
}

// OnDisk reports whether a volume of that type has a block device as its device.
func OnDisk(kind string) bool {
	return slices.Contains([]string{"ext2", "ext3", "ext4", "xfs", "btrfs", "f2fs", "vfat", "exfat", "ntfs3"}, kind)
}

// IsSameOnAllHosts reports whether a path means the same on every host. What else is among the CA certificates may be the user's own.
func IsSameOnAllHosts(source string) bool {
	trees := []string{
		"/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo", "/usr/share/ca-certificates/mozilla",
		"/lib/modules", "/usr/lib/modules", "/sys/fs/cgroup", "/dev/null", "/dev/random", "/dev/urandom",
	}
	return slices.ContainsFunc(trees, func(dir string) bool { return strings.HasPrefix(source+"/", dir+"/") }) || slices.Contains([]string{
		"/etc/ssl/certs", "/etc/ssl/certs/ca-certificates.crt", "/etc/ssl/certs/ca-bundle.crt", "/etc/ssl/certs/ca-bundle.trust.crt",
		"/etc/ca-certificates", "/etc/ca-certificates/extracted/tls-ca-bundle.pem", "/usr/share/ca-certificates",
	}, source)
}
