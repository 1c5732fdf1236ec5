package archive

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Mend repairs dir from good, an intact copy on the same file system, by moving over the files that are missing or
// differ. Other files are left alone, so dir may have readers. Nobody else may write to either directory. Mend syncs
// dir, and reports whether dir has changed.
func Mend(ctx context.Context, dir, good string) (changed bool, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return false, err
	}
	if changed, err = mend(ctx, dir, good); err != nil {
		return false, err
	}

	root, err := Open(dir)
	if err != nil {
		return false, err
	}
	defer root.Close()
	return changed, root.Sync()
}

// mend repairs one path. It descends if path and good are both directories, and otherwise replaces a path that differs.
func mend(ctx context.Context, path, good string) (changed bool, err error) {
	want, err := describe(good)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return false, err
	}

	have, err := describe(path)
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return false, err
	}

	if !want.isDir() || !have.isDir() {
		if have.equal(want) && (want.Mode&unix.S_IFMT != unix.S_IFREG || sameContents(path, good)) {
			return false, nil
		}
		if want.isDir() || have.isDir() { // rename cannot replace a directory with a file, or the reverse
			_ = os.RemoveAll(path) // if this fails, so does the rename
		}
		return true, os.Rename(good, path)
	}

	entries, err := os.ReadDir(good)
	if err != nil {
		return false, err
	}

	for _, e := range entries {
		below, err := mend(ctx, filepath.Join(path, e.Name()), filepath.Join(good, e.Name()))
		if err != nil {
			return false, err
		}
		changed = changed || below
	}

	if !changed && have.equal(want) {
		return false, nil
	}
	return true, withPath(path, want.applyTo(path))
}

// description is a file's metadata.
type description struct {
	unix.Stat_t
	target string // of a symlink
	xattrs map[string]string
}

func describe(path string) (d description, err error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return d, withPath(path, err)
	}
	defer unix.Close(fd)

	if err = unix.Fstat(fd, &d.Stat_t); err == nil {
		d.xattrs, err = Xattrs(fd)
	}
	if err == nil && d.Mode&unix.S_IFMT == unix.S_IFLNK {
		d.target, err = readlinkFD(fd)
	}

	// overlayfs sets these on an upper directory whenever it is mounted, so they are no sign of damage.
	for _, name := range []string{"uuid", "origin", "impure"} {
		delete(d.xattrs, "trusted.overlay."+name)
	}
	return d, withPath(path, err)
}

func (d *description) isDir() bool { return d.Mode&unix.S_IFMT == unix.S_IFDIR }

// equal ignores times, because a directory without an archive entry has the time at which it was unpacked.
func (d *description) equal(o description) bool {
	return d.Mode == o.Mode && d.Uid == o.Uid && d.Gid == o.Gid && d.Rdev == o.Rdev && d.target == o.target &&
		(d.isDir() || d.Size == o.Size) && maps.Equal(d.xattrs, o.xattrs)
}

// applyTo sets the attributes of a directory.
func (d *description) applyTo(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()

	fd := int(f.Fd())
	return errors.Join(unix.Fchown(fd, int(d.Uid), int(d.Gid)), unix.Fchmod(fd, d.Mode&0o7777), SetXattrs(fd, d.xattrs),
		unix.UtimesNano(dir, []unix.Timespec{d.Atim, d.Mtim}))
}

// sameContents compares two files. One that cannot be read differs.
func sameContents(a, b string) bool {
	sumA, errA := checksum(a)
	sumB, errB := checksum(b)
	return errA == nil && errB == nil && bytes.Equal(sumA, sumB)
}

func checksum(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return sum.Sum(nil), err
}
