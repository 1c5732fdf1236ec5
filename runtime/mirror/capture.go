package mirror

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/diskspace"
)

// On a file system with reflinks, a file can be cloned: the clone shares the file's disk blocks until either is written, so no data is
// copied.

const (
	// minClone is the size from which cloning a file is faster than copying it.
	minClone = 1 << 20
	// draftStep is how much of a file in use is cloned at a time. Its writers wait for each step.
	draftStep = 4 << 20
)

// Capture is a Sender's last pass in two steps, so that the directory has to be at rest only for the first. Take puts the changes
// on the local disk, and Send sends them.
//
// Take has to read each file that has changed. With reflinks it clones them instead, and Send finds their changed blocks.
// After Sender.TrackChanges, Take does not even visit the unchanged files. Only a Repository, which stores versions of a
// directory, can receive a pass that was tracked in this way.
type Capture struct {
	// Untracked is the reason why change tracking failed, so that Take had to visit every file.
	Untracked error
	// ReadTime is how long Take has read files that it would have cloned with reflinks.
	ReadTime time.Duration

	visited *selection // the paths that Take has looked at; nil means all
	s       *Sender
	spool   *os.File // the pass; with clones, it has the position of each changed file instead of its blocks

	clones *os.File                 // all changed files, concatenated; nil without reflinks
	end    int64                    // offset of the first unreserved byte in clones
	drafts map[inode]archive.Extent // the ranges in clones of the files that were cloned before Take
}

// NewCapture prepares the last pass, while the directory may still be in use.
func (s *Sender) NewCapture(ctx context.Context) (c *Capture, err error) {
	c = &Capture{s: s, drafts: map[inode]archive.Extent{}}
	if c.spool, err = scratchFile(s.scratch); err != nil {
		return nil, err
	}

	// Clones need space on the directory's disk. If Grow finds that disk full, Take reads the files instead.
	if diskspace.Grow(diskspace.At(s.dir)) == nil {
		c.clones = cloneTarget(s.dir)
	}
	if c.clones == nil {
		return c, nil
	}

	// The second flush writes back what was written during draft, so that Take does not have to wait for it.
	if err := errors.Join(c.flush(), c.keepReserve(ctx, c.draft), c.flush()); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// HasReflinks reports whether the files in a directory can be cloned.
func HasReflinks(dir string) bool {
	f := cloneTarget(dir)
	return f != nil && f.Close() == nil
}

// cloneTarget returns an unnamed file into which the files in dir can be cloned, or nil. The file is created in dir,
// because cloning works only within one mount.
func cloneTarget(dir string) *os.File {
	probe, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil
	}
	defer probe.Close()

	target, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
	if err != nil {
		return nil
	}
	if unix.IoctlFileClone(fd(target), fd(probe)) != nil {
		_ = target.Close() // it is empty
		return nil
	}
	return target
}

// keepReserve cancels fn before the directory's disk is full. While a file has a clone, even overwriting it takes space.
func (c *Capture) keepReserve(ctx context.Context, fn func(context.Context) error) error {
	if c.clones == nil {
		return fn(ctx)
	}
	return diskspace.Keep(ctx, diskspace.At(c.s.dir), fn)
}

// flush writes dirty pages back, since a clone would wait for them.
func (c *Capture) flush() error { return os.NewSyscallError("syncfs", unix.Syncfs(fd(c.clones))) }

// draft clones the large changed files in advance, so that Take is faster when it clones them again. Cloning time grows
// with the number of extents, and a file that is overwritten in place, such as a database's, gains extents with each
// Capture. But XFS skips extents that are already shared, which makes the second clone twenty times as fast.
// On other file systems draft does nothing.
func (c *Capture) draft(ctx context.Context) error {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(fd(c.clones), &fs); err != nil || fs.Type != unix.XFS_SUPER_MAGIC {
		return err
	}

	p := c.s.newPass(io.Discard, func(int) {})
	p.final = true // writes no new index, so that Take still compares with the previous pass
	p.contents = c.draftFile

	// c.s.last is the previous pass's index. This pass reads it to its end, and Take has to read it again.
	return errors.Join(p.run(ctx, nil), c.s.last.rewind())
}

// draftFile clones a large file in steps. If the file shrinks meanwhile or cannot be cloned, the rest is left to Take.
func (c *Capture) draftFile(ctx context.Context, f *os.File, e *entry) error {
	if e.Size < minClone {
		return nil
	}
	room := c.reserve(2 * e.Size) // the file may grow before Take
	c.drafts[e.inode] = room

	for rest := (archive.Extent{End: wholeBlocks(e.Size)}); rest.Len() > 0; {
		data, err := archive.NextData(f, rest)
		if err != nil {
			return err
		}

		for offset := data.Start; offset < data.End; offset += draftStep {
			if ctx.Err() != nil || !c.clone(f, room.Start, archive.Extent{Start: offset, End: min(offset+draftStep, data.End)}) {
				return ctx.Err()
			}
		}
		rest.Start = data.End
	}
	return nil
}

// wholeBlocks rounds size down to a multiple of blockSize.
func wholeBlocks(size int64) int64 { return size - size%blockSize }

// reserve allocates a block-aligned range of at least size bytes in c.clones.
func (c *Capture) reserve(size int64) archive.Extent {
	start := c.end
	c.end += wholeBlocks(size + blockSize - 1)
	return archive.Extent{Start: start, End: c.end}
}

// Close frees the disk space.
func (c *Capture) Close() {
	_, _ = c.spool.Close(), c.clones.Close() // their contents are no longer needed
}

// OpenFiles returns the inode numbers of the files that a directory's stopped writers have open for writing or mapped.
type OpenFiles func() (map[uint64]bool, error)

// Take captures the directory, to which nothing may write meanwhile.
func (c *Capture) Take(ctx context.Context, openFiles OpenFiles) error {
	if last := c.s.last; last.tracker != nil {
		c.visited, c.Untracked = last.tracker.changedPaths(c.s.dir, last, openFiles)
		if err := last.rewind(); err != nil {
			return err
		}
	}

	p := c.s.newPass(c.spool, func(int) {})
	p.final = true
	p.contents = func(ctx context.Context, f *os.File, e *entry) error { return c.takeFile(ctx, p, f, e) }
	return c.keepReserve(ctx, func(ctx context.Context) error { return p.run(ctx, c.visited) })
}

// takeFile saves a changed file. Without reflinks, its changed blocks go to the spool. With reflinks, the whole file
// goes to c.clones, and the spool gets its offset there.
func (c *Capture) takeFile(ctx context.Context, p *pass, f *os.File, e *entry) error {
	if c.clones == nil {
		start := time.Now()
		err := p.blocks(ctx, f, 0, e.Size)
		if e.Size >= minClone {
			c.ReadTime += time.Since(start)
		}
		return err
	}

	room := c.drafts[e.inode]
	if room.Len() < e.Size { // the file was not cloned in advance, or has outgrown its range
		room = c.reserve(e.Size)
	}
	return errors.Join(c.put(f, room.Start, e.Size), p.enc.block(block{Offset: room.Start}))
}

// clone clones a part of f into c.clones, where the file begins at offset start, and reports whether that worked. Some
// files cannot be cloned, such as Btrfs files without copy-on-write.
func (c *Capture) clone(f *os.File, start int64, part archive.Extent) bool {
	return unix.IoctlFileCloneRange(fd(c.clones), &unix.FileCloneRange{
		Src_fd: int64(fd(f)), Src_offset: uint64(part.Start), Src_length: uint64(part.Len()), Dest_offset: uint64(start + part.Start),
	}) == nil
}

// put stores f at offset start of c.clones, overwriting any draft there. It copies the data that it does not clone.
func (c *Capture) put(f *os.File, start, size int64) error {
	rest := archive.Extent{End: size}
	if size >= minClone && c.clone(f, start, archive.Extent{End: wholeBlocks(size)}) {
		rest.Start = wholeBlocks(size)
	}
	// Make the rest a hole first. The loop skips the holes of f, where the data of a draft would otherwise remain.
	if err := punch(c.clones, start+rest.Start, start+size); err != nil {
		return err
	}

	for rest.Len() > 0 {
		data, err := archive.NextData(f, rest)
		if err == nil {
			_, err = io.Copy(io.NewOffsetWriter(c.clones, start+data.Start), io.NewSectionReader(f, data.Start, data.Len()))
		}
		if err != nil {
			return err
		}
		rest.Start = data.End
	}
	return nil
}

// Send writes the captured pass to w.
func (c *Capture) Send(ctx context.Context, w io.Writer) error {
	if _, err := c.spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if err := c.s.last.rewind(); err != nil {
		return err
	}

	return c.keepReserve(ctx, func(ctx context.Context) error {
		// Free the space even if the receiver has stopped reading.
		stop := context.AfterFunc(ctx, c.Close)
		defer stop()
		// The merger sends the spool, and adds entries for the unchanged files that Take has skipped.
		return newMerger(c, w).run(ctx)
	})
}
