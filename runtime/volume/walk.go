package volume

import (
	"errors"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
)

// Visitor is called for a file. path is empty for the root, and like "/a/b" below it. Both arguments are valid only during the call.
type Visitor func(path []byte, st *unix.Stat_t) error

// Walk visits root and all files below it, depth first and sorted by name. It follows no symlink, unless root ends in a slash, and it
// skips the files that are removed meanwhile.
//
// Unlike filepath.Walk, it looks each name up in its open directory. That is faster, and works at any depth.
func Walk(root string, visit Visitor) error {
	w := walker{root: root, visit: visit}
	return w.entry(unix.AT_FDCWD, root)
}

type walker struct {
	root  string
	visit Visitor
	path  []byte
	st    unix.Stat_t
}

func (w *walker) entry(dir int, name string) error {
	if err := unix.Fstatat(dir, name, &w.st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return w.explain("lstat", err)
	}
	if err := w.visit(w.path, &w.st); err != nil || w.st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return err
	}

	fd, err := unix.Openat(dir, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOTDIR) {
		return nil // replaced meanwhile
	}
	if err != nil {
		return w.explain("open", err)
	}
	f := os.NewFile(uintptr(fd), name)
	defer f.Close()

	names, err := f.Readdirnames(-1)
	if err != nil {
		return w.explain("list", err)
	}
	slices.Sort(names)

	length := len(w.path)
	for _, child := range names {
		w.path = append(append(w.path[:length], '/'), child...)
		if err := w.entry(fd, child); err != nil {
			return err
		}
	}
	return nil
}

// explain adds the present path to an error. It returns nil for a file that was removed.
func (w *walker) explain(op string, err error) error {
	return ignoreGone(&fs.PathError{Op: op, Path: archive.ShortPath(w.root + string(w.path)), Err: err})
}
