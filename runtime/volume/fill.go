package volume

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
)

// Fill copies the directory target of a container's root into an empty, mounted volume, with owners, modes, times and
// extended attributes. It does nothing if the volume is not empty or target is missing. Symlinks in target resolve
// within root; those below it are copied.
//
// A volume without options is filled through a staging directory, so that a crash during the copy leaves it empty.
func (l *Local) Fill(ctx context.Context, v *Volume, root, target string) error {
	if empty, err := l.Empty(v.Name); err != nil || !empty {
		return err
	}

	src, err := openBelow(root, target)
	if err != nil || src == nil {
		return err
	}
	defer src.Close()

	dst, err := os.Open(l.Path(v.Name))
	if err != nil {
		return fmt.Errorf("fill volume %s: %w", v.Name, err)
	}
	defer dst.Close()

	// A volume with options is a mount, which a rename cannot cross, so it is filled directly. The options are valid,
	// since the volume is mounted.
	if m, _ := parse(v.Options); m != nil {
		err = copyTree(ctx, src, dst, m.remote())
	} else {
		err = l.fillPlain(ctx, v, src, dst)
	}
	if err != nil {
		return fmt.Errorf("fill volume %s from %s: %w", v.Name, target, err)
	}
	return nil
}

// fillPlain fills a volume without options: it copies src to a staging directory, then moves the entries to dst.
func (l *Local) fillPlain(ctx context.Context, v *Volume, src, dst *os.File) (err error) {
	stage := filepath.Join(l.dir, v.Name, fillDir)
	if err := errors.Join(os.RemoveAll(stage), os.Mkdir(stage, 0o700)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(stage)) }()

	from, err := os.Open(stage)
	if err != nil {
		return err
	}
	defer from.Close()

	if err := copyTree(ctx, src, from, false); err != nil {
		return err
	}

	// A volume that was created for a container may be removed together with it, but only if it holds no user data. So
	// note that these files come from the image.
	if v.For != "" {
		_ = l.noteFilled(v.Name, stage) // without the note, the files count as data
	}

	names, err := os.ReadDir(stage)
	if err != nil {
		return err
	}

	// Sync before the renames. Otherwise a power cut could leave empty files, and the volume would never be filled
	// again.
	if len(names) > 0 {
		if err := unix.Syncfs(fd(from)); err != nil {
			return os.NewSyscallError("syncfs", err)
		}
	}

	for _, n := range names {
		// Keep files that a running container created in the meantime.
		err := unix.Renameat2(fd(from), n.Name(), fd(dst), n.Name(), unix.RENAME_NOREPLACE)
		if err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("move %s: %w", n.Name(), err)
		}
	}
	return copyAttributes(src, dst, false)
}

func fd(f *os.File) int { return int(f.Fd()) }

// openBelow opens the directory target, resolved within root (openat2's RESOLVE_IN_ROOT). It returns nil if target does
// not exist.
func openBelow(root, target string) (*os.File, error) {
	at, err := os.Open(root)
	if err != nil {
		return nil, err
	}
	defer at.Close()

	n, err := archive.Openat2(fd(at), target, unix.OpenHow{
		Flags: unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS,
	})

	switch {
	case errors.Is(err, unix.ENOENT):
		return nil, nil
	case errors.Is(err, unix.ENOTDIR):
		return nil, fmt.Errorf("cannot mount volume over existing file, file exists %s: %w", target, errdefs.ErrInvalidArgument)
	case err != nil:
		return nil, fmt.Errorf("open %s: %w", target, err)
	}
	return os.NewFile(uintptr(n), target), nil
}

// inode names a file with several links.
type inode struct{ dev, ino uint64 }

// copier copies one tree. It works relative to open directories and follows no symlinks, so that a container cannot
// redirect it by changing the destination.
type copier struct {
	ctx   context.Context
	root  *os.File         // of the copy
	lax   bool             // ignore EPERM on attributes: a file server may squash root
	links map[inode]string // first copied path of each hard-linked file
}

// copyTree copies the contents and attributes of the directory src to dst. See copier for lax.
func copyTree(ctx context.Context, src, dst *os.File, lax bool) error {
	c := &copier{ctx: ctx, root: dst, lax: lax, links: map[inode]string{}}
	if err := c.directory(src, dst, "."); err != nil {
		return err
	}
	return copyAttributes(src, dst, lax)
}

// directory copies the entries of src. rel is the path of dst within the copy.
func (c *copier) directory(src, dst *os.File, rel string) error {
	names, err := src.Readdirnames(-1)
	if err != nil {
		return fmt.Errorf("read %s: %w", rel, err)
	}
	for _, n := range names {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		if err := c.entry(src, dst, n, path.Join(rel, n)); err != nil {
			return fmt.Errorf("copy %s: %w", path.Join(rel, n), err)
		}
	}
	return nil
}

func (c *copier) entry(src, dst *os.File, name, rel string) error {
	var st unix.Stat_t
	if err := unix.Fstatat(fd(src), name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}

	kind := st.Mode & unix.S_IFMT
	if kind != unix.S_IFDIR && st.Nlink > 1 {
		id := inode{uint64(st.Dev), st.Ino}
		if first, ok := c.links[id]; ok {
			return c.link(first, dst, name)
		}
		c.links[id] = rel
	}

	switch kind {
	case unix.S_IFDIR:
		return c.subdirectory(src, dst, name, rel)
	case unix.S_IFREG:
		return c.file(src, dst, name)
	case unix.S_IFLNK:
		return symlink(src, dst, name, &st, c.lax)
	}

	if err := unix.Mknodat(fd(dst), name, kind|0o600, int(st.Rdev)); err != nil {
		return err
	}
	return special(dst, name, &st)
}

func (c *copier) subdirectory(src, dst *os.File, name, rel string) error {
	if err := unix.Mkdirat(fd(dst), name, 0o700); err != nil {
		return err
	}

	from, err := openAt(src, name, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer from.Close()

	to, err := openAt(dst, name, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer to.Close()

	if err := c.directory(from, to, rel); err != nil {
		return err
	}
	return copyAttributes(from, to, c.lax)
}

func (c *copier) file(src, dst *os.File, name string) error {
	from, err := openAt(src, name, unix.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := openAt(dst, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, copyAttributes(from, to, c.lax), to.Close())
}

// link hard-links a file that was copied earlier, without following symlinks.
func (c *copier) link(first string, dst *os.File, name string) error {
	n, err := archive.Openat2(fd(c.root), path.Dir(first), unix.OpenHow{
		Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS,
	})
	if err != nil {
		return err
	}
	defer unix.Close(n)
	return unix.Linkat(n, path.Base(first), fd(dst), name, 0)
}

// openAt opens a directory entry without following symlinks.
func openAt(dir *os.File, name string, flags int) (*os.File, error) {
	n, err := unix.Openat(fd(dir), name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(n), name), nil
}

func symlink(src, dst *os.File, name string, st *unix.Stat_t, lax bool) error {
	buf := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(fd(src), name, buf)
	if err != nil {
		return err
	}
	if err := unix.Symlinkat(string(buf[:n]), fd(dst), name); err != nil {
		return err
	}
	return errors.Join(
		ignoreEPERM(unix.Fchownat(fd(dst), name, int(st.Uid), int(st.Gid), unix.AT_SYMLINK_NOFOLLOW), lax),
		ignoreEPERM(unix.UtimesNanoAt(fd(dst), name, []unix.Timespec{st.Atim, st.Mtim}, unix.AT_SYMLINK_NOFOLLOW), lax),
	)
}

// special sets the owner, mode and times of a device, FIFO or socket, through an O_PATH descriptor.
func special(dst *os.File, name string, st *unix.Stat_t) error {
	node, err := openAt(dst, name, unix.O_PATH)
	if err != nil {
		return err
	}
	defer node.Close()
	self := fmt.Sprintf("/proc/self/fd/%d", fd(node))
	return errors.Join(
		unix.Chown(self, int(st.Uid), int(st.Gid)),
		unix.Chmod(self, st.Mode&0o7777),
		unix.UtimesNanoAt(unix.AT_FDCWD, self, []unix.Timespec{st.Atim, st.Mtim}, 0),
	)
}

// copyAttributes gives dst the owner, mode, extended attributes and times of src. The order matters: a change of owner
// clears set-uid bits and capabilities, and each change moves the time.
func copyAttributes(src, dst *os.File, lax bool) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd(src), &st); err != nil {
		return err
	}

	if err := ignoreEPERM(unix.Fchown(fd(dst), int(st.Uid), int(st.Gid)), lax); err != nil {
		return err
	}
	if err := ignoreEPERM(unix.Fchmod(fd(dst), st.Mode&0o7777), lax); err != nil {
		return err
	}
	if err := ignoreEPERM(copyXattrs(src, dst), lax); err != nil {
		return err
	}

	// Use the descriptor, since the name may refer to another file by now.
	return ignoreEPERM(unix.UtimesNanoAt(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", fd(dst)), []unix.Timespec{st.Atim, st.Mtim}, 0),
		lax)
}

// ignoreEPERM drops EPERM if lax is set.
func ignoreEPERM(err error, lax bool) error {
	if lax && errors.Is(err, unix.EPERM) {
		return nil
	}
	return err
}

// copyXattrs copies the extended attributes that the destination supports.
func copyXattrs(src, dst *os.File) error {
	size, err := unix.Flistxattr(fd(src), nil)
	if errors.Is(err, unix.ENOTSUP) || err == nil && size == 0 {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list extended attributes: %w", err)
	}

	list := make([]byte, size)
	if size, err = unix.Flistxattr(fd(src), list); err != nil {
		return fmt.Errorf("list extended attributes: %w", err)
	}

	value := make([]byte, 64<<10) // the kernel's limit for one (XATTR_SIZE_MAX)
	for name := range strings.SplitSeq(strings.TrimRight(string(list[:size]), "\x00"), "\x00") {
		n, err := unix.Fgetxattr(fd(src), name, value)
		if err == nil {
			err = unix.Fsetxattr(fd(dst), name, value[:n], 0)
		}
		if err != nil && !errors.Is(err, unix.ENOTSUP) && !errors.Is(err, unix.ENODATA) {
			return fmt.Errorf("copy extended attribute %s: %w", name, err)
		}
	}
	return nil
}
