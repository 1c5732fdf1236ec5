package archive

import (
	"cmp"
	"strings"

	"golang.org/x/sys/unix"
)

// The kernel takes no path of unix.PathMax bytes or more in one call, but directories can be nested to any depth.

// openInSteps is Openat2 for a path that is too long for the kernel. Only the first step may follow a symlink upwards.
func openInSteps(dir int, path string, how unix.OpenHow) (int, error) {
	cut := strings.LastIndexByte(path[:unix.PathMax], '/')
	if cut <= 0 {
		return -1, unix.ENAMETOOLONG
	}
	inner, err := Openat2(dir, path[:cut], unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: how.Resolve})
	if err != nil {
		return -1, err
	}
	defer unix.Close(inner)

	how.Resolve = how.Resolve&^unix.RESOLVE_IN_ROOT | unix.RESOLVE_BENEATH
	return Openat2(inner, cmp.Or(strings.TrimLeft(path[cut:], "/"), "."), how)
}

// ShortPath leaves out the middle of a long path, for an error. Long messages are cut off at their end, where the reason is.
func ShortPath(path string) string {
	const longest, kept = 256, 32
	if len(path) <= longest {
		return path
	}
	return strings.ToValidUTF8(path[:kept]+"…"+path[len(path)-kept:], "")
}
