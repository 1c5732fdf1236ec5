package mirror

import (
	"io"
	"strings"

	"golang.org/x/sys/unix"
)

// walk decodes and validates the entries of a pass, and keeps track of their paths. The caller must read the blocks that follow a file's
// entry before it calls next again.
type walk struct {
	dec     *decoder
	current entry
	dir     string // path of the current directory; empty before the first entry and after the last
	done    bool   // the root directory has ended
}

// next returns the next entry and its path, such as "./a/b". At the end of a directory, both are empty. After the end
// of the root directory, next returns io.EOF. The entry is valid until the next call.
func (w *walk) next() (e *entry, path string, err error) {
	if w.done {
		return nil, "", io.EOF
	}

	e = &w.current
	if err := w.dec.entry(e); err != nil {
		return nil, "", err
	}

	isFirst := w.dir == ""
	isValid := e.hasValidName() && e.Action >= create && e.Action <= link && e.Size >= 0 // the first and last action
	switch {
	case isFirst && e.Name == "." && e.kind() == unix.S_IFDIR:
		path = "."
	case isFirst || !isValid: // a pass must begin with the root directory
		return nil, "", errMalformed
	case e.Name == "": // the directory has ended, so continue in its parent
		w.dir = w.dir[:max(0, strings.LastIndexByte(w.dir, '/'))]
		w.done = w.dir == ""
		return &entry{}, "", nil
	default:
		path = w.dir + "/" + e.Name
	}

	if e.kind() == unix.S_IFDIR {
		if e.Action == link { // directories cannot have hard links
			return nil, "", errMalformed
		}
		w.dir = path
	}
	return e, path, nil
}
