package ctrd

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// errRenamedDir means that overlayfs has renamed a directory of the image without copying its entries to the upper directory.
var errRenamedDir = errors.New("a directory of the image was renamed")

// upperChanges reads overlayfs's upper directory. A 0:0 device marks a deleted file, and the attribute "opaque" a recreated
// directory. The container may be writing concurrently, so os.Root keeps its symlinks from escaping.
func upperChanges(ctx context.Context, lower, upper string, hasUserXattrs bool) ([]Change, error) {
	up, err := os.OpenRoot(upper)
	if err != nil {
		return nil, err
	}
	defer up.Close()

	low, err := os.OpenRoot(lower)
	if err != nil {
		return nil, err
	}
	defer low.Close()

	w := upperWalk{xattrPrefix: "trusted.overlay."}
	if hasUserXattrs {
		w.xattrPrefix = "user.overlay."
	}
	err = w.readDir(ctx, dirPair{path: "/", upper: up, lower: low})
	return w.changes, err
}

type upperWalk struct {
	xattrPrefix string
	changes     []Change
}

// dirPair is one directory in the upper directory and in the image.
type dirPair struct {
	path       string // in the container
	upper      *os.Root
	lower      *os.Root // nil if the image has no such directory
	isReplaced bool     // this directory or one above it hides the image's entries
}

func (w *upperWalk) readDir(ctx context.Context, dir dirPair) error {
	file, err := dir.upper.Open(".")
	if err != nil {
		return err
	}
	defer file.Close()

	if w.xattr(file, "redirect") != "" {
		return errRenamedDir
	}
	dir.isReplaced = dir.isReplaced || w.xattr(file, "opaque") == "y"

	names, err := file.Readdirnames(0)
	if err != nil {
		return err
	}
	slices.Sort(names)
	if dir.isReplaced && dir.lower != nil {
		if err := w.addHidden(dir, names); err != nil {
			return err
		}
	}

	for _, name := range names {
		err := w.readEntry(ctx, dir, name)
		isGone := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) // since the names were read
		if err != nil && !isGone {
			return err
		}
	}
	return ctx.Err()
}

func (w *upperWalk) readEntry(ctx context.Context, dir dirPair, name string) error {
	now, err := dir.upper.Lstat(name)
	if err != nil {
		return err
	}
	var before fs.FileInfo // nil if the image lacks the entry
	if dir.lower != nil {
		if before, err = dir.lower.Lstat(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	sub := dirPair{path: path.Join(dir.path, name), isReplaced: dir.isReplaced}
	switch {
	case whiteout(now):
		if before != nil {
			w.changes = append(w.changes, Change{sub.path, Deleted})
		}
	case before == nil:
		w.changes = append(w.changes, Change{sub.path, Added})
	case !now.IsDir() || attributes(now) != attributes(before):
		w.changes = append(w.changes, Change{sub.path, Changed})
	}
	if !now.IsDir() {
		return nil
	}

	if sub.upper, err = dir.upper.OpenRoot(name); err != nil {
		return err
	}
	defer sub.upper.Close()
	if before != nil && before.IsDir() {
		if sub.lower, err = dir.lower.OpenRoot(name); err != nil {
			return err
		}
		defer sub.lower.Close()
	}
	return w.readDir(ctx, sub)
}

// addHidden adds as deleted the image's entries that are not among the sorted names of a replaced directory.
func (w *upperWalk) addHidden(dir dirPair, names []string) error {
	entries, err := fs.ReadDir(dir.lower.FS(), ".")
	for _, entry := range entries {
		if _, exists := slices.BinarySearch(names, entry.Name()); !exists {
			w.changes = append(w.changes, Change{path.Join(dir.path, entry.Name()), Deleted})
		}
	}
	return err
}

// xattr returns one of overlayfs's attributes, or "".
func (w *upperWalk) xattr(dir *os.File, name string) string {
	var value [unix.PathMax]byte
	n, _ := unix.Fgetxattr(int(dir.Fd()), w.xattrPrefix+name, value[:])
	return string(value[:max(n, 0)])
}

func whiteout(i fs.FileInfo) bool {
	st, ok := i.Sys().(*syscall.Stat_t)
	return ok && i.Mode()&fs.ModeCharDevice != 0 && st.Rdev == 0
}

// attributes returns the type, mode and owner, which unlike the times do not change with a directory's entries.
func attributes(i fs.FileInfo) [3]uint32 {
	st, ok := i.Sys().(*syscall.Stat_t)
	if !ok {
		return [3]uint32{}
	}
	return [3]uint32{st.Mode, st.Uid, st.Gid}
}
