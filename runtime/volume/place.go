package volume

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/fstimeout"
)

// Place identifies storage however it is named. It holds a key for a file or directory, and then for each one above it.
type Place []string

// Overlaps reports whether two places are the same, or one is inside the other.
func (p Place) Overlaps(o Place) bool {
	return len(p) > 0 && len(o) > 0 && (slices.Contains(o, p[0]) || slices.Contains(p, o[0]))
}

// PlaceOf returns the place of a path on the host, which need not exist yet. What does not answer is known by its name.
func PlaceOf(g *fstimeout.Guard, name string) Place {
	var found Place
	switch err := g.Do(name, func() error { found = placeOf(name); return nil }); {
	case err == nil:
		return found
	case name == filepath.Dir(name):
		return Place{name}
	}
	return append(Place{name}, PlaceOf(g, filepath.Dir(name))...)
}

func placeOf(name string) (p Place) {
	for {
		if resolved, err := filepath.EvalSymlinks(name); err == nil {
			name = resolved
		}

		key := name
		if st := (unix.Stat_t{}); unix.Stat(name, &st) == nil { // a directory may be mounted under several paths
			key = fmt.Sprint(st.Dev, ":", st.Ino)
		}
		p = append(p, key)
		if name == filepath.Dir(name) {
			return p
		}
		name = filepath.Dir(name)
	}
}

// Place returns the place of a path in a volume, which need not be mounted. It asks no server.
func (l *Local) Place(g *fstimeout.Guard, v *Volume, subpath string) (p Place) {
	m, _ := parse(v.Options)
	switch {
	case m == nil || m.kind == "tmpfs":
		return PlaceOf(g, filepath.Join(l.Path(v.Name), subpath))
	case !m.remote():
		return PlaceOf(g, filepath.Join(m.source, subpath))
	}

	for dir := path.Join("/", m.export(), subpath); dir != "/"; dir = path.Dir(dir) {
		p = append(p, m.server()+":"+dir)
	}
	return append(p, m.server()+":/")
}
