package archive

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"
)

// create creates the file for a tar entry at pl, which is an open directory and a name that does not exist in it yet.
func (u *unpacker) create(pl place, h *tar.Header, body io.Reader) error {
	mode := uint32(h.Mode & 0o7777)
	device := unix.Mkdev(uint32(h.Devmajor), uint32(h.Devminor))
	var err error
	switch h.Typeflag {
	case tar.TypeDir:
		err = unix.Mkdirat(pl.dir, pl.base, 0o700)
	case tar.TypeReg, tar.TypeGNUSparse:
		return u.file(pl, h, body)
	case tar.TypeSymlink:
		err = unix.Symlinkat(h.Linkname, pl.dir, pl.base)
	case tar.TypeLink:
		return u.link(pl, h)
	case tar.TypeFifo:
		err = unix.Mknodat(pl.dir, pl.base, unix.S_IFIFO|mode, 0)
	case tar.TypeChar:
		err = unix.Mknodat(pl.dir, pl.base, unix.S_IFCHR|mode, int(device))
	case tar.TypeBlock:
		err = unix.Mknodat(pl.dir, pl.base, unix.S_IFBLK|mode, int(device))
	default:
		return fmt.Errorf("archive: entries of type %q are unknown: %w", h.Typeflag, errdefs.ErrInvalidArgument)
	}
	if err != nil {
		return err
	}
	return u.attributes(pl, h)
}

// file creates a file with O_EXCL, so that it never writes to one that was put there concurrently.
func (u *unpacker) file(pl place, h *tar.Header, body io.Reader) error {
	fd, err := unix.Openat(pl.dir, pl.base, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), h.Name)
	var refused error // the file is whole even if it cannot get its attributes
	if err = u.fill(f, h, body); err == nil {
		refused = u.setAttributes(fd, pl, h)
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		_ = unix.Unlinkat(pl.dir, pl.base, 0) // half a file is worse than none, and may be as large as the disk
		return err
	}
	return refused
}

// fill copies an entry's body, and classifies a truncated archive as invalid input. With the option Exact, a sparse
// file keeps its holes.
func (u *unpacker) fill(f *os.File, h *tar.Header, body io.Reader) error {
	var to io.Writer = f
	if u.o.Exact && isSparse(h) {
		if err := f.Truncate(h.Size); err != nil {
			return err
		}
		to = &holeWriter{f: f}
	}

	n, err := io.CopyBuffer(onlyWriter{to}, body, u.buf)
	if errors.Is(err, io.ErrUnexpectedEOF) || err == nil && n != h.Size {
		return badArchive(io.ErrUnexpectedEOF)
	}
	return err
}

// overwrite replaces the contents of a bind-mounted file, keeping its owner and mode.
func (u *unpacker) overwrite(pl place, h *tar.Header, body io.Reader) error {
	fd, err := unix.Openat(pl.dir, pl.base, unix.O_WRONLY|unix.O_TRUNC|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), h.Name)
	err = u.fill(f, h, body)
	return errors.Join(err, f.Close())
}

// link creates a hard link. As in tar, its target is relative to the extraction directory.
func (u *unpacker) link(pl place, h *tar.Header) error {
	name, err := inside(h.Linkname) // rejects a name that leads out of the archive
	if err != nil {
		return err
	}
	dir, err := u.root.open(u.top+"/"+path.Dir(name), unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer unix.Close(dir)
	return unix.Linkat(dir, path.Base(name), pl.dir, pl.base, 0) // 0: a link as last part is not followed
}

// attributes is setAttributes for a file that is not open.
func (u *unpacker) attributes(pl place, h *tar.Header) error {
	fd, err := unix.Openat(pl.dir, pl.base, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return u.setAttributes(fd, pl, h)
}

// setAttributes sets owner, mode, extended attributes and time, in this order: a change of owner takes set-user-ID bits and
// capabilities away, and a change of mode overwrites an ACL's mask. fd is the file at pl, perhaps opened with O_PATH.
func (u *unpacker) setAttributes(fd int, pl place, h *tar.Header) error {
	uid, gid := h.Uid, h.Gid
	if u.o.Owner != nil {
		uid, gid = u.o.Owner.UID, u.o.Owner.GID
	}

	if !u.o.NoChown {
		if err := unix.Fchownat(fd, "", uid, gid, unix.AT_EMPTY_PATH); err != nil {
			return err
		}
	}

	link := h.Typeflag == tar.TypeSymlink
	if !link {
		if err := chmod(fd, uint32(h.Mode&0o7777)); err != nil {
			return err
		}
	}

	if u.o.Exact {
		if err := restoreXattrs(fd, h); err != nil {
			return err
		}
	}
	if link {
		return unix.UtimesNanoAt(pl.dir, pl.base, times(h), unix.AT_SYMLINK_NOFOLLOW)
	}

	// File capabilities are restored even without Exact, if the file system supports them. Like chown, that needs
	// privileges, so NoChown skips it.
	if v := h.PAXRecords[xattrKey]; v != "" && h.Typeflag == tar.TypeReg && !u.o.NoChown {
		if err := unix.Setxattr(fdPath(fd), capability, []byte(v), 0); err != nil && !errors.Is(err, unix.ENOTSUP) {
			return err
		}
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, fdPath(fd), times(h), 0)
}

// chmod goes through /proc only for an O_PATH descriptor, which fchmod rejects.
func chmod(fd int, mode uint32) error {
	err := unix.Fchmod(fd, mode)
	if errors.Is(err, unix.EBADF) {
		return unix.Chmod(fdPath(fd), mode)
	}
	return err
}

// times returns the entry's times. The kernel clamps them to the file system's range.
func times(h *tar.Header) []unix.Timespec {
	ts := unix.Timespec{Sec: h.ModTime.Unix(), Nsec: int64(h.ModTime.Nanosecond())}
	return []unix.Timespec{ts, ts}
}

// finish sets the directories' times in reverse order of creation, skipping those that are gone. It runs after the last
// entry, because adding an entry changes its directory's time.
func (u *unpacker) finish() error {
	for i := len(u.dirs) - 1; i >= 0; i-- {
		h := u.dirs[i]
		fd, err := u.root.open(u.top+"/"+h.Name, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW)
		if err != nil {
			continue
		}
		err = unix.UtimesNanoAt(unix.AT_FDCWD, fdPath(fd), times(h), 0)
		_ = unix.Close(fd)
		if err != nil {
			return withPath(h.Name, err)
		}
	}
	return nil
}
