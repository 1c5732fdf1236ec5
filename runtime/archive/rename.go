package archive

import (
	"archive/tar"
	"path"
	"strings"
)

// Rename replaces the prefix From with To in an archive's paths and hard link targets.
type Rename struct{ From, To string }

func (r Rename) apply(h *tar.Header) {
	h.Name = renamed(h.Name, r.From, r.To)
	if h.Typeflag == tar.TypeLink {
		h.Linkname = renamed(h.Linkname, r.From, r.To)
	}
}

// renamed preserves a directory's trailing slash. A from of "." or "/" matches every entry.
func renamed(name, from, to string) string {
	clean, top := path.Clean("/"+name), path.Clean("/"+from)
	rest, ok := strings.CutPrefix(clean, strings.TrimSuffix(top, "/")+"/")
	switch {
	case clean == top:
		rest = ""
	case !ok:
		return name
	}
	out := path.Join(to, rest)
	if strings.HasSuffix(name, "/") {
		out += "/"
	}
	return out
}
