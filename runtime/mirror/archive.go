package mirror

import (
	"cmp"
	"context"
	"io"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
)

// Archive writes version n as a tar archive, like an archive of the original directory. It omits the paths in skip.
func (r Repository) Archive(ctx context.Context, w io.Writer, n int, skip map[string]bool) error {
	return r.writeArchive(archive.NewWriter(ctx, w), n, skip)
}

// AlignedArchive is like Archive, for restic; see archive.NewAlignedWriter.
func (r Repository) AlignedArchive(ctx context.Context, w io.Writer, n int, skip map[string]bool) error {
	return r.writeArchive(archive.NewAlignedWriter(ctx, w), n, skip)
}

func (r Repository) writeArchive(out *archive.Writer, n int, skip map[string]bool) (err error) {
	// A version is a list of rows: one for each file, followed by one for each of its blocks. A file's tar header needs
	// all the ranges that hold data, so the list is read twice: ahead collects the ranges, and behind supplies the
	// data.
	ahead, err := r.open(n)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(ahead.close(), err) }()

	behind, err := r.open(n)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(behind.close(), err) }()

	body := &contents{blocks: r.newBlockReader(), rows: &behind.rows}
	defer body.blocks.close()
	for ahead.head != nil {
		is := ahead.pop()
		if is.Path == "" { // the end of a directory, or a block of a skipped file
			continue
		}

		e := is.Entry
		if skip[is.Path] || (e.Action == link && skip[e.Target]) {
			continue
		}
		f := archive.File{
			Name: is.Path, Stat: unix.Stat_t{Mode: e.Mode, Uid: e.UID, Gid: e.GID, Size: e.Size, Mtim: e.Mtime, Rdev: e.Device},
			Target: e.Target, HardLink: e.Action == link, Xattrs: e.Xattrs, Body: body,
		}
		for ahead.atBlock() {
			b := ahead.pop()
			f.Data = extend(f.Data, archive.Extent{Start: b.Offset, End: b.Offset + int64(b.Len)})
		}

		behind.find(is.Path) // positions body at this file's blocks
		if err := out.Add(f); err != nil {
			return err
		}
	}

	if ahead.failed != nil {
		return nil // omit the tar trailer; the deferred ahead.close reports the error
	}
	return out.Close()
}

// contents reads the data of the file at which rows is positioned. Reads must be in ascending order of offset.
type contents struct {
	*rows
	blocks *blockReader
}

// ReadAt implements io.ReaderAt.
func (c *contents) ReadAt(p []byte, offset int64) (int, error) {
	clear(p) // a range without a block is a hole
	for end := offset + int64(len(p)); c.atBlock() && c.head.Offset < end; c.pop() {
		b := c.head
		data, err := c.blocks.read(b)
		if err != nil {
			return 0, err
		}

		if skip := max(0, offset-b.Offset); skip < int64(b.Len) {
			copy(p[b.Offset+skip-offset:], data[skip:])
		}
		if b.Offset+int64(b.Len) > end {
			break // the next read needs the rest of this block
		}
	}
	return len(p), nil
}
