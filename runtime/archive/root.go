// Package archive packs and unpacks files confined to one directory, such as a container's root. The kernel resolves every
// path with openat2's RESOLVE_IN_ROOT, so symlinks, "..", /proc's magic links and concurrent renames cannot escape.
//
// Paths are relative to the root, with or without a leading slash. Absolute symlinks resolve against the root, as they
// do inside the container.
package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Root is a directory that paths cannot escape.
type Root struct {
	dir *os.File
	fd  int
}

// Open opens a trusted path as a Root, following symlinks.
func Open(dir string) (*Root, error) {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: dir, Err: err}
	}
	return From(os.NewFile(uintptr(fd), dir)), nil
}

// From returns a Root that takes ownership of dir.
func From(dir *os.File) *Root { return &Root{dir: dir, fd: int(dir.Fd())} }

// Close closes the directory.
func (r *Root) Close() error { return r.dir.Close() }

// Sync writes the root's whole file system to disk.
func (r *Root) Sync() error {
	dir, err := reopen(r.fd)
	if err != nil {
		return err
	}
	defer dir.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(dir.Fd())))
}

// tries bounds the retries of openat2(2), which fails with EAGAIN if a rename anywhere on the machine races with
// resolving "..".
const tries = 1000

// Openat2 calls openat2(2), retrying on EAGAIN and EINTR. The path may have any length.
func Openat2(dir int, path string, how unix.OpenHow) (int, error) {
	if len(path) >= unix.PathMax {
		return openInSteps(dir, path, how)
	}
	for range tries {
		fd, err := unix.Openat2(dir, path, &how)
		if !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR) {
			return fd, err
		}
	}
	return -1, unix.EAGAIN
}

// open resolves p below the root.
func (r *Root) open(p string, flags int) (int, error) {
	fd, err := Openat2(r.fd, "/"+p, unix.OpenHow{
		Flags: uint64(flags | unix.O_CLOEXEC), Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS,
	})
	if err != nil {
		return -1, &fs.PathError{Op: "open", Path: ShortPath("/" + strings.TrimLeft(p, "/")), Err: err}
	}
	return fd, nil
}

// Stat describes a file.
type Stat struct {
	Name  string // the path's last part, "." and "/" included
	Size  int64  // in bytes
	Mode  fs.FileMode
	Mtime time.Time
	// LinkTarget is a symlink's fully resolved path within the root, which need not exist. It is empty for other files.
	LinkTarget string
}

// Stat describes p. It follows a final symlink only if p ends in a slash.
func (r *Root) Stat(p string) (Stat, error) {
	fd, err := r.open(p, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return Stat{}, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return Stat{}, &fs.PathError{Op: "stat", Path: p, Err: err}
	}
	s := Stat{Name: path.Base("/" + p), Size: st.Size, Mode: fileMode(st.Mode), Mtime: time.Unix(st.Mtim.Unix())}
	if s.Mode&fs.ModeSymlink != 0 {
		s.LinkTarget = r.follow(p)
	}
	return s, nil
}

// Differs reports whether p exists and is a different file than other.
func (r *Root) Differs(p string, other fs.FileInfo) bool {
	fd, err := r.open(p, unix.O_PATH)
	if err != nil {
		return false
	}

	f := os.NewFile(uintptr(fd), p)
	defer f.Close()
	info, err := f.Stat()
	return err == nil && !os.SameFile(info, other)
}

// maxLinks is the kernel's own bound on links in one look-up (path_resolution(7)).
const maxLinks = 40

// follow resolves the symlinks in p. The result is informational; opening it goes through openat2 again.
func (r *Root) follow(p string) string {
	done, rest := "/", strings.Split(p, "/")
	for links := 0; len(rest) > 0 && links < maxLinks; {
		part := rest[0]
		rest = rest[1:]
		next := path.Join(done, part) // ".." above the root is the root
		target, err := r.readlink(next)
		if err != nil || part == "" || part == "." || part == ".." { // not a symlink, or missing
			done = next
			continue
		}
		links++
		if path.IsAbs(target) {
			done = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return done
}

func (r *Root) readlink(p string) (string, error) {
	fd, err := r.open(p, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return "", err
	}
	defer unix.Close(fd)
	return readlinkFD(fd)
}

// readlinkFD reads the symlink of an O_PATH descriptor.
func readlinkFD(fd int) (string, error) {
	buf := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(fd, "", buf)
	if err != nil {
		return "", err
	}
	return string(buf[:n]), nil
}

// fileMode turns the kernel's mode into Go's, which is what docker's clients read.
func fileMode(m uint32) fs.FileMode {
	mode := fs.FileMode(m & 0o777)
	for _, b := range []struct {
		kernel uint32
		ours   fs.FileMode
	}{{unix.S_ISUID, fs.ModeSetuid}, {unix.S_ISGID, fs.ModeSetgid}, {unix.S_ISVTX, fs.ModeSticky}} {
		if m&b.kernel != 0 {
			mode |= b.ours
		}
	}

	switch m & unix.S_IFMT {
	case unix.S_IFDIR:
		mode |= fs.ModeDir
	case unix.S_IFLNK:
		mode |= fs.ModeSymlink
	case unix.S_IFIFO:
		mode |= fs.ModeNamedPipe
	case unix.S_IFSOCK:
		mode |= fs.ModeSocket
	case unix.S_IFBLK:
		mode |= fs.ModeDevice
	case unix.S_IFCHR:
		mode |= fs.ModeDevice | fs.ModeCharDevice
	}
	return mode
}

// fdPath returns a path that refers to the open file itself, even after a rename.
func fdPath(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// reopenFlags have O_NONBLOCK, so that a FIFO without a writer does not block.
const reopenFlags = unix.O_RDONLY | unix.O_NONBLOCK | unix.O_CLOEXEC

// reopen opens an O_PATH descriptor for reading.
func reopen(fd int) (*os.File, error) {
	n, err := unix.Open(fdPath(fd), reopenFlags, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(n), fdPath(fd)), nil
}

// mountID returns a file's mount ID (statx(2)), or 0 if unavailable.
func mountID(fd int) uint64 {
	var st unix.Statx_t
	if unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_MNT_ID, &st) != nil || st.Mask&unix.STATX_MNT_ID == 0 {
		return 0
	}
	return st.Mnt_id
}

// withPath prefixes a non-nil error with a path.
func withPath(p string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", ShortPath(p), err)
}

// Mountpoint opens p with O_PATH as a mount target. If p is missing, it is created with its parents, as a directory or
// an empty file.
func (r *Root) Mountpoint(p string, isDir bool) (*os.File, error) {
	fd, err := r.open(p, unix.O_PATH)
	if errors.Is(err, unix.ENOENT) {
		fd, err = r.make(p, isDir)
	}
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), p), nil
}

// make creates p and its parents, and opens p with O_PATH. It is no error if another process creates p first.
func (r *Root) make(p string, isDir bool) (int, error) {
	p = path.Clean("/" + p)
	dir, err := r.directory("/", path.Dir(p)[1:])
	if err != nil {
		return -1, err
	}
	defer unix.Close(dir)

	if isDir {
		err = unix.Mkdirat(dir, path.Base(p), 0o755)
	} else {
		err = unix.Mknodat(dir, path.Base(p), unix.S_IFREG|0o644, 0)
	}
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return -1, withPath(p, err)
	}
	return unix.Openat(dir, path.Base(p), unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
}

// directory opens dir below top, creating it and its parents as needed.
func (r *Root) directory(top, dir string) (int, error) {
	fd, err := r.open(top+"/"+dir, unix.O_PATH|unix.O_DIRECTORY)
	if !errors.Is(err, unix.ENOENT) || dir == "." || dir == "" {
		return fd, err
	}
	above, err := r.directory(top, path.Dir(dir))
	if err != nil {
		return -1, err
	}
	defer unix.Close(above)
	if err := unix.Mkdirat(above, path.Base(dir), 0o755); err != nil && !errors.Is(err, unix.EEXIST) {
		return -1, withPath(dir, err)
	}
	fd, err = unix.Openat(above, path.Base(dir), unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	return fd, withPath(dir, err)
}

// Clean makes p absolute and cleans it lexically. It preserves a trailing "/" or "/.", by which docker's clients
// distinguish a directory's contents from the directory.
func Clean(p string) string {
	clean := path.Clean("/" + p)
	switch {
	case p != "" && path.Base(p) == ".":
		return strings.TrimSuffix(clean, "/") + "/."
	case strings.HasSuffix(p, "/") && clean != "/":
		return clean + "/"
	}
	return clean
}
