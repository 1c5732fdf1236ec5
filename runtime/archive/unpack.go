package archive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/compression"
	"github.com/minictl/minictl/runtime/diskspace"
)

// Entry types that GNU tar writes with --label and --listed-incremental.
const (
	typeGNULabel   = 'V'
	typeGNUDumpDir = 'D'
)

// Owner is a user and group by number.
type Owner struct{ UID, GID int }

// UnpackOptions configure Unpack.
type UnpackOptions struct {
	// KeepKind forbids replacing a directory with a file, or a file with a directory.
	KeepKind bool
	// KeepExisting only adds files. Whatever exists stays as it is, and so does a file in the place of one of the archive's directories.
	KeepExisting bool
	// Owner overrides the owners in the archive.
	Owner *Owner
	// NoChown leaves all files owned by the current user.
	NoChown bool
	// Exact restores holes, all extended attributes and the destination's own attributes. It rejects an archive without
	// an end marker, which may have been cut between two files.
	Exact bool
	// Rename, if set, gives a path of the archive another name, as cp needs for a destination with another name.
	Rename *Rename
}

// ErrNotDirectory is docker's error for a destination that is not a directory.
var ErrNotDirectory = errdefs.ErrInvalidArgument.WithMessage("extraction point is not a directory")

// Unpack extracts a possibly compressed tar into the directory p. It replaces existing files and merges directories. It
// rejects entry names that escape p, and stops before the disk is full. Existing symlinks are followed within the root.
func (r *Root) Unpack(ctx context.Context, in io.Reader, p string, o UnpackOptions) error {
	fd, err := r.open(p, unix.O_PATH|unix.O_DIRECTORY)
	if errors.Is(err, unix.ENOTDIR) {
		return ErrNotDirectory
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	flat, err := compression.Open(ctx, bufio.NewReaderSize(in, batchSize))
	if errdefs.IsNotImplemented(err) { // this host lacks the xz program, which is not the archive's fault
		return err
	}
	if err != nil {
		return badArchive(err)
	}
	defer flat.Close()
	// Keep cancels the context when the file system is nearly full.
	return diskspace.Keep(ctx, diskspace.Of(fd), func(ctx context.Context) error { return r.unpack(ctx, flat, p, o) })
}

func (r *Root) unpack(ctx context.Context, in io.Reader, p string, o UnpackOptions) error {
	u := &unpacker{root: r, top: p, o: o, buf: make([]byte, bufferSize)}
	counted := &counter{Reader: in}
	tr := tar.NewReader(counted)
	for first := true; ; first = false {
		if err := ctx.Err(); err != nil {
			return err
		}

		counted.zeros = 0 // zeros at the end of the previous file are no end marker
		h, err := tr.Next()
		if first && u.o.Exact && (errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF)) {
			return badArchive(errors.New("not a tar archive"))
		}
		if errors.Is(err, io.EOF) && u.o.Exact {
			if err := checkEnd(counted); err != nil {
				return badArchive(err)
			}
		}
		if errors.Is(err, io.EOF) {
			return u.finish()
		}
		if err != nil {
			return badArchive(err)
		}
		if err := u.entry(h, interruptible{ctx, tr}); err != nil {
			return err
		}
	}
}

// counter counts the trailing zero bytes of the data read so far, to detect tar's end marker of two zero blocks.
type counter struct {
	io.Reader
	zeros int
}

// Read implements io.Reader.
func (c *counter) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	tail := b[max(0, n-2*tarBlock):n]
	if data := len(bytes.TrimRight(tail, "\x00")); data > 0 {
		// Restart the count: after the addition below, only the zeros behind the data remain.
		c.zeros = -data
	}
	c.zeros += len(tail)
	return n, err
}

// checkEnd checks that an archive ended with its marker, and reads on so that a decompressor gets to its checksum.
func checkEnd(c *counter) error {
	if c.zeros < 2*tarBlock {
		return io.ErrUnexpectedEOF
	}
	_, err := io.Copy(onlyZeros{}, c.Reader)
	return err
}

// onlyZeros is a writer that discards zeros and rejects any other byte.
type onlyZeros struct{}

// Write implements io.Writer.
func (onlyZeros) Write(b []byte) (int, error) {
	if bytes.Count(b, []byte{0}) < len(b) {
		return 0, errors.New("data follows its end marker")
	}
	return len(b), nil
}

// badArchive classifies a read error as invalid input.
func badArchive(err error) error {
	return fmt.Errorf("read archive: %w: %w", err, errdefs.ErrInvalidArgument)
}

type unpacker struct {
	root *Root
	top  string // the destination directory, within root
	o    UnpackOptions
	dirs []*tar.Header // their times are set last, because adding entries changes them
	// keptFiles are the names of the archive's directories in whose place KeepExisting has found another kind of file.
	keptFiles []string
	buf       []byte // for the files' contents
}

// inside cleans an entry's or a hard link's name; it fails for one that leads out of the archive.
func inside(name string) (string, error) {
	clean := path.Clean(strings.TrimLeft(name, "/"))
	if clean == ".." || strings.HasPrefix(clean, "../") {
		return "", fmt.Errorf("archive: entry %q leads out of the archive: %w", name, errdefs.ErrInvalidArgument)
	}
	return clean, nil
}

// place is an open directory inside the root and a single path element, so operations on it cannot escape.
type place struct {
	dir  int
	base string
}

func (u *unpacker) entry(h *tar.Header, body io.Reader) error {
	if h.Typeflag == tar.TypeXGlobalHeader || h.Typeflag == typeGNULabel {
		return nil
	}
	if h.Typeflag == typeGNUDumpDir {
		h.Typeflag = tar.TypeDir
	}

	if u.o.Rename != nil {
		u.o.Rename.apply(h)
	}

	name, err := inside(h.Name)
	if err != nil {
		return err
	}
	if name == "." && !(u.o.Exact && h.Typeflag == tar.TypeDir) { // leave the destination's own attributes alone
		return nil
	}

	if target, _ := inside(h.Linkname); h.Typeflag == tar.TypeLink && target == name {
		return nil // GNU tar was given the file twice
	}

	if u.o.KeepExisting && u.keepsExisting(name, h) {
		return nil
	}

	dir, err := u.root.directory(u.top, path.Dir(name))
	if err != nil {
		return err
	}
	defer unix.Close(dir)

	pl := place{dir, path.Base(name)}
	there, err := u.clear(pl, h)
	if err != nil || there == done {
		return err
	}
	if there == mountPoint {
		return withPath(h.Name, u.overwrite(pl, h, body))
	}

	if err := u.create(pl, h, body); err != nil {
		return withPath(h.Name, err)
	}
	if h.Typeflag == tar.TypeDir {
		u.dirs = append(u.dirs, h)
	}
	return nil
}

// keepsExisting reports whether KeepExisting skips an entry.
func (u *unpacker) keepsExisting(name string, h *tar.Header) bool {
	if slices.ContainsFunc(u.keptFiles, func(kept string) bool { return strings.HasPrefix(name, kept+"/") }) {
		return true
	}

	existing, err := u.root.Stat(path.Join("/", u.top, name))
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	if h.Typeflag == tar.TypeDir && !existing.Mode.IsDir() {
		u.keptFiles = append(u.keptFiles, name)
	}
	return true
}

// found is the result of clear.
type found int

const (
	free       found = iota // the name is available
	done                    // nothing is left to do
	mountPoint              // the name is a bind-mounted file
)

// clear removes whatever is in the way of an entry.
func (u *unpacker) clear(pl place, h *tar.Header) (found, error) {
	fd, err := unix.Openat(pl.dir, pl.base, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return free, nil
	}
	if err != nil {
		return free, withPath(h.Name, err)
	}
	defer unix.Close(fd)

	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return free, withPath(h.Name, err)
	}

	isDir, wantDir := st.Mode&unix.S_IFMT == unix.S_IFDIR, h.Typeflag == tar.TypeDir
	switch {
	case isDir && wantDir:
		u.dirs = append(u.dirs, h)
		return done, withPath(h.Name, u.attributes(pl, h))
	case u.o.KeepKind && isDir:
		return free, fmt.Errorf("cannot overwrite directory %q with non-directory %q: %w",
			path.Join("/", u.top, h.Name), u.top, errdefs.ErrInvalidArgument)
	case u.o.KeepKind && wantDir:
		return free, fmt.Errorf("cannot overwrite non-directory %q with directory %q: %w",
			path.Join("/", u.top, h.Name), u.top, errdefs.ErrInvalidArgument)
	}

	// Unlinking a mount point of another mount namespace detaches the mount, which would break /etc/hosts. Overwrite
	// the file in place instead.
	if mountID(fd) != mountID(pl.dir) {
		if h.Typeflag == tar.TypeReg && st.Mode&unix.S_IFMT == unix.S_IFREG {
			return mountPoint, nil
		}
		return free, withPath(h.Name, unix.EBUSY)
	}
	return free, withPath(h.Name, removeAll(pl))
}

// removeAll removes a file or directory tree. It fails at mount points.
func removeAll(pl place) error {
	err := unix.Unlinkat(pl.dir, pl.base, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	if !errors.Is(err, unix.EISDIR) {
		return err
	}

	fd, err := unix.Openat(pl.dir, pl.base, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}

	dir := os.NewFile(uintptr(fd), pl.base)
	defer dir.Close()
	if mountID(fd) != mountID(pl.dir) {
		return unix.EBUSY
	}

	names, err := dir.Readdirnames(-1)
	if err != nil {
		return err
	}

	for _, n := range names {
		if err := removeAll(place{fd, n}); err != nil {
			return err
		}
	}
	return unix.Unlinkat(pl.dir, pl.base, unix.AT_REMOVEDIR)
}
