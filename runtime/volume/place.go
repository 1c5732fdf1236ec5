package volume

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/fstimeout"
)

// Place identifies a file or directory, regardless of symlinks and bind mounts. The first element is the file itself,
// followed by each ancestor up to the root.
type Place []location

// location is one file or directory.
type location struct {
	path  string // without symbolic links
	inode string // with its device; empty if the file does not exist, or was not looked at
}

// is reports whether two locations are the same. It prefers inodes, because a directory may have several mounts.
func (l location) is(other location) bool {
	if l.inode != "" && other.inode != "" {
		return l.inode == other.inode
	}
	return l.path == other.path
}

// Overlaps reports whether two places are the same, or one is inside the other.
func (p Place) Overlaps(o Place) bool {
	if len(p) == 0 || len(o) == 0 {
		return false
	}
	return slices.ContainsFunc(o, p[0].is) || slices.ContainsFunc(p, o[0].is)
}

// PathTo returns the relative path from p down to inner, which is "" if they are the same place.
func (p Place) PathTo(inner Place) (relative string, found bool) {
	if len(p) == 0 {
		return "", false
	}
	for _, l := range inner {
		if l.is(p[0]) {
			return relative, true
		}
		relative = path.Join(path.Base(l.path), relative)
	}
	return "", false
}

// PlaceOf returns the place of a path on the host, which need not exist yet. On a file system that does not respond,
// locations have a path but no inode. g puts a time limit on the calls that may hang there.
func PlaceOf(g *fstimeout.Guard, name string) Place {
	var found Place
	switch err := g.Do(name, func() error { found = placeOf(name); return nil }); {
	case err == nil:
		return found
	case name == filepath.Dir(name):
		return Place{{path: name}}
	}
	return append(Place{{path: name}}, PlaceOf(g, filepath.Dir(name))...)
}

// PlaceOfBind is PlaceOf for a source that is mounted at target, in the container with that root. The source may have
// been renamed or replaced since it was mounted, so the inode is taken from the container's side.
func PlaceOfBind(g *fstimeout.Guard, source, root, target string) Place {
	place := PlaceOf(g, source)

	var mounted string
	err := g.Do(source, func() error { mounted = inodeInRoot(root, target); return nil })
	if err == nil && mounted != "" {
		place[0].inode = mounted
	}
	return place
}

func placeOf(name string) Place {
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		name = resolved
	}

	var above Place
	if parent := filepath.Dir(name); parent != name {
		above = placeOf(parent)
		name = filepath.Join(above[0].path, filepath.Base(name))
	}
	return append(Place{{path: name, inode: inodeOf(name)}}, above...)
}

// inodeInRoot is inodeOf for a path in a container, whose symbolic links must not lead to the host's files.
func inodeInRoot(root, name string) string {
	dir, err := unix.Open(root, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return ""
	}
	defer unix.Close(dir)

	fd, err := archive.Openat2(dir, name, unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT})
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	return inodeOf(fmt.Sprint("/proc/self/fd/", fd))
}

func inodeOf(name string) string {
	var st unix.Stat_t
	if unix.Stat(name, &st) != nil {
		return ""
	}
	return fmt.Sprint(st.Dev, ":", st.Ino)
}

// Place returns the place of a path in a volume, which need not be mounted. For a network file system it does not
// contact the server, and the locations have only a path of the form SERVER:/DIR.
func (l *Local) Place(g *fstimeout.Guard, v *Volume, subpath string) (p Place) {
	m, _ := parse(v.Options) // nil for a volume that is a plain directory
	switch {
	case m == nil || m.kind == "tmpfs":
		return PlaceOf(g, filepath.Join(l.Path(v.Name), subpath))
	case !m.remote():
		return PlaceOf(g, filepath.Join(m.source, subpath))
	}

	for dir := path.Join("/", m.export(), subpath); dir != "/"; dir = path.Dir(dir) {
		p = append(p, location{path: m.server() + ":" + dir})
	}
	return append(p, location{path: m.server() + ":/"})
}
