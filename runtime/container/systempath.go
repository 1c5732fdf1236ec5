package container

import (
	"path"
	"slices"
	"strings"
)

// IsSystemPath reports whether the source of a bind gives access to the host itself, as monitors and device drivers need, rather than
// to an application's data.
func IsSystemPath(source string) bool {
	source = path.Clean(source)
	return strings.HasPrefix(source+"/", "/dev/") || slices.Contains([]string{"/", "/run", "/var/run", "/run/dbus", "/run/udev"}, source)
}
