package archive

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// capability is the one extended attribute that all archives carry, as docker's do: without it a file such as ping loses its
// rights. The prefix is GNU tar's.
const (
	capability  = "security.capability"
	xattrPrefix = "SCHILY.xattr."
	xattrKey    = xattrPrefix + capability
)

// PackOptions configure Pack.
type PackOptions struct {
	// Name is the archive's name for the packed path. If it is empty, only the directory's contents are packed, as for
	// a root file system.
	Name string
	// OneMount omits the contents of other mounts.
	OneMount bool
	// Exact keeps holes and all extended attributes, as GNU tar does with --sparse and --xattrs.
	Exact bool
	// Visit, if set, is called with each file's name in the archive and its status, before the file is read.
	Visit func(name string, st *unix.Stat_t)
}

// Pack writes p and everything below it to w as a tar. Symlinks are not followed, unless p ends in a slash. Sockets are
// omitted. The archive is not a snapshot: files that are removed concurrently are skipped.
func (r *Root) Pack(ctx context.Context, w io.Writer, p string, o PackOptions) error {
	fd, err := r.open(p, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	pk := newPacker(ctx, w)
	if pk.fds, err = openFDs(); err != nil {
		return err
	}
	defer unix.Close(pk.fds)

	pk.exact, pk.visit = o.Exact, o.Visit
	if o.OneMount {
		pk.mount = mountID(fd)
	}
	// Even after an error, nothing may write to w once Pack has returned.
	if err := cmp.Or(pk.entry(fd, o.Name), pk.small.wait()); err != nil {
		return err
	}
	return pk.close()
}

// inode is a file's identity on this machine.
type inode struct{ dev, ino uint64 }

type packer struct {
	ctx   context.Context
	exact bool
	visit func(name string, st *unix.Stat_t) // may be nil
	w     *bufio.Writer                      // the stream that tw writes to; sparse files bypass tw, which cannot write them
	tw    *tar.Writer
	small *queue           // writes to tw too
	seen  map[inode]string // first name of each hard-linked file
	mount uint64           // the one mount to stay on; 0: any
	fds   int              // from openFDs
	buf   []byte           // for the files' contents
}

// batchSize is the least that a packer writes at once, in bytes. Headers and small files would each cost a system call.
const batchSize = 256 << 10

func newPacker(ctx context.Context, w io.Writer) *packer {
	out := bufio.NewWriterSize(w, batchSize)
	tw := tar.NewWriter(out)
	return &packer{ctx: ctx, w: out, tw: tw, small: &queue{tw: tw}, seen: map[inode]string{}, buf: make([]byte, bufferSize)}
}

// close ends the archive.
func (p *packer) close() error {
	if err := p.small.flush(); err != nil {
		return err
	}
	if err := p.tw.Close(); err != nil {
		return err
	}
	return p.w.Flush()
}

// entry packs the file of the O_PATH descriptor fd.
func (p *packer) entry(fd int, name string) error {
	if err := p.ctx.Err(); err != nil {
		return err
	}

	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return withPath(name, err)
	}

	if p.visit != nil {
		p.visit(name, &st)
	}

	h, err := p.header(fd, &st, name)
	if h == nil || err != nil {
		return withPath(name, err)
	}

	if h.Typeflag == tar.TypeReg {
		return withPath(name, p.file(fd, h, st.Blocks*512)) // the unit of stat(2)
	}

	if p.exact && h.Typeflag != tar.TypeLink {
		if h.PAXRecords, err = xattrRecords(fd); err != nil {
			return withPath(name, err)
		}
	}
	if h.Typeflag != tar.TypeDir {
		return p.small.add(h, nil)
	}

	if name != "" {
		if err := p.small.add(h, nil); err != nil {
			return err
		}
	}
	return p.directory(fd, name)
}

// header returns a file's tar header, or nil to skip it.
func (p *packer) header(fd int, st *unix.Stat_t, name string) (h *tar.Header, err error) {
	if h = newHeader(name, st); h == nil || h.Typeflag == tar.TypeDir {
		return h, nil
	}

	if st.Nlink > 1 {
		id := inode{st.Dev, st.Ino}
		if first, ok := p.seen[id]; ok {
			h.Typeflag, h.Linkname, h.Size = tar.TypeLink, first, 0
			return h, nil
		}
		p.seen[id] = name
	}

	if h.Typeflag == tar.TypeSymlink {
		h.Linkname, err = readlinkFD(fd)
	}
	return h, err
}

// newHeader returns nil for a file that a tar cannot hold.
func newHeader(name string, st *unix.Stat_t) *tar.Header {
	h := &tar.Header{
		Name:    name,
		Mode:    int64(st.Mode & 0o7777),
		Uid:     int(st.Uid),
		Gid:     int(st.Gid),
		ModTime: time.Unix(st.Mtim.Unix()),
		Format:  tar.FormatPAX,
	}

	switch st.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		h.Typeflag = tar.TypeDir
		if !strings.HasSuffix(name, "/") {
			h.Name += "/"
		}
	case unix.S_IFLNK:
		h.Typeflag = tar.TypeSymlink
	case unix.S_IFREG:
		h.Typeflag, h.Size = tar.TypeReg, st.Size
	case unix.S_IFIFO:
		h.Typeflag = tar.TypeFifo
	case unix.S_IFCHR, unix.S_IFBLK:
		h.Typeflag = tar.TypeChar
		if st.Mode&unix.S_IFMT == unix.S_IFBLK {
			h.Typeflag = tar.TypeBlock
		}
		h.Devmajor, h.Devminor = int64(unix.Major(st.Rdev)), int64(unix.Minor(st.Rdev))
	default:
		return nil
	}
	return h
}

// capabilityRecords returns a file's capabilities, if any, as PAX records.
func capabilityRecords(f rawFile) map[string]string {
	var buf [256]byte // the kernel's own form takes 24 bytes at most
	n, err := unix.Fgetxattr(int(f), capability, buf[:])
	if err != nil || n == 0 {
		return nil
	}
	return map[string]string{xattrKey: string(buf[:n])}
}

// file packs the regular file of the O_PATH descriptor fd, which takes allocated bytes of the disk.
func (p *packer) file(fd int, h *tar.Header, allocated int64) error {
	f, err := reopenAt(p.fds, fd)
	if err != nil {
		return err
	}
	defer unix.Close(int(f))

	if !p.exact {
		h.PAXRecords = capabilityRecords(f)
	} else if h.PAXRecords, err = xattrRecords(int(f)); err != nil {
		return err
	}

	isSmall := h.Size <= maxQueuedFile
	data := []Extent{{0, h.Size}}
	mayHaveHoles := !isSmall || allocated < h.Size
	if p.exact && mayHaveHoles {
		if data, err = extents(f, h.Size); err != nil {
			return err
		}
	}
	if isSmall && data[0].Len() == h.Size {
		return p.small.add(h, f)
	}

	if err := p.small.flush(); err != nil {
		return err
	}
	return p.contents(f, h, data)
}

// contents packs a regular file. data lists the ranges that are not holes, and must not be empty.
func (p *packer) contents(f io.ReaderAt, h *tar.Header, data []Extent) error {
	if data[0].Len() < h.Size { // the file has a hole
		return p.sparse(f, h, data)
	}

	if err := p.tw.WriteHeader(h); err != nil {
		return err
	}
	return p.copy(p.tw, io.NewSectionReader(f, 0, h.Size), h.Size)
}

// copy packs exactly size bytes: a log that grows is cut, one that shrinks is filled with zeros, as GNU tar does.
func (p *packer) copy(to io.Writer, from io.Reader, size int64) error {
	_, err := io.CopyBuffer(onlyWriter{to}, io.LimitReader(interruptible{p.ctx, io.MultiReader(from, zeros{})}, size), p.buf)
	return err
}

// onlyWriter hides a writer's ReadFrom, which would make io.CopyBuffer ignore its buffer.
type onlyWriter struct{ io.Writer }

// interruptible ends a long copy with its context.
type interruptible struct {
	ctx context.Context
	r   io.Reader
}

// Read implements io.Reader.
func (i interruptible) Read(b []byte) (int, error) {
	if err := i.ctx.Err(); err != nil {
		return 0, err
	}
	return i.r.Read(b)
}

type zeros struct{}

// Read implements io.Reader.
func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

// directory packs a directory's entries sorted by name, so that archives are reproducible.
func (p *packer) directory(fd int, name string) error {
	if p.mount != 0 && mountID(fd) != p.mount {
		return nil // another mount: keep only its empty mount point
	}

	dir, err := reopen(fd)
	if err != nil {
		return withPath(name, err)
	}
	defer dir.Close()

	names, err := dir.Readdirnames(-1)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return withPath(name, err)
	}

	slices.Sort(names)
	for _, n := range names {
		if err := p.child(fd, n, join(name, n)); err != nil {
			return err
		}
	}
	return nil
}

func (p *packer) child(dir int, base, name string) error {
	fd, err := unix.Openat(dir, base, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil // gone meanwhile
	}
	if err != nil {
		return withPath(name, err)
	}
	defer unix.Close(fd)
	return p.entry(fd, name)
}

// join is like path.Join, but preserves a leading "./", which is significant to clients.
func join(dir, base string) string {
	if dir == "" || strings.HasSuffix(dir, "/") {
		return dir + base
	}
	return dir + "/" + base
}

// ArchiveName returns docker's name for p in an archive: its last element, even if that is a followed symlink. p must
// come from Clean.
func ArchiveName(p string) string { return path.Base(p) }
