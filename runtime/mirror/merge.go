package mirror

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"path"
	"strings"

	"golang.org/x/sys/unix"
)

// A pass is a stream with an entry for every file of a directory, depth first. An entry without a name ends a
// directory. The entry of a changed file is followed by its blocks, and then by an empty block. A Capture has saved
// such a stream in a local file, the spool, but may have left out the files that are known to be unchanged.

// merger turns a Capture into a complete pass. It interleaves the captured entries with the unchanged files that
// Capture.Take skipped, which it reads from the index of the last pass.
type merger struct {
	capture *Capture
	pass    *pass // writes the output; pass.last is the index of the last pass
	spool   *bufio.Reader
	entries walk // reads spool
	depth   int  // the number of directories that have not been ended
}

func newMerger(c *Capture, w io.Writer) *merger {
	spool := bufio.NewReaderSize(c.spool, blockSize)
	return &merger{capture: c, pass: c.s.newPass(w, func(int) {}), spool: spool, entries: walk{dec: newDecoder(spool)}}
}

func (m *merger) run(ctx context.Context) error {
	for !m.entries.done {
		e, name, err := m.entries.next()
		if err != nil {
			return err
		}
		if e.Name == "" {
			continue // skipped entries may come before the directory's end
		}
		if err := m.writeCaptured(ctx, e, name); err != nil {
			return withPath(name, err)
		}
	}

	const afterAllPaths = "~" // every path begins with ".", which sorts before "~"
	if err := m.writeSkippedBefore(afterAllPaths); err != nil {
		return err
	}
	return cmp.Or(m.endDirectories(0), m.pass.out.Flush())
}

func (m *merger) writeCaptured(ctx context.Context, e *entry, name string) error {
	if err := m.writeSkippedBefore(name); err != nil {
		return err
	}
	if err := m.writeEntry(e, name); err != nil || !e.hasBlocks() {
		return err
	}
	if m.capture.clones == nil {
		return m.copyBlocks()
	}

	// With reflinks, the Capture has cloned the changed files into one file, clones, and the spool holds only this
	// file's offset in there. Find the changed blocks now.
	clone, err := m.entries.dec.block()
	if err != nil {
		return err
	}
	m.pass.last.find(name) // moves the index to this file's old block hashes, for the comparison
	return m.pass.blocks(ctx, m.capture.clones, clone.Offset, e.Size)
}

// writeSkippedBefore writes an entry that says "unchanged" for each file of the last pass that sorts before name and
// that Take skipped.
func (m *merger) writeSkippedBefore(name string) error {
	last := m.pass.last
	for last.head != nil && isBefore(last.head.Path, name) {
		was := last.pop()
		if was.isBlock() || m.capture.visited.contains(was.Path) {
			continue
		}
		e := &entry{Name: path.Base(was.Path), Action: keep, Mode: was.Mode, Size: was.Stamp.Size, Mtime: was.Stamp.Mtime}
		if err := m.writeEntry(e, was.Path); err != nil {
			return err
		}
	}
	return last.failed // the rows that cannot be read would look like removed files
}

// writeEntry writes e, after it has ended the directories that e is not in. name is a path such as "./a/b", so the
// number of its slashes is its depth.
func (m *merger) writeEntry(e *entry, name string) error {
	if err := m.endDirectories(strings.Count(name, "/")); err != nil {
		return err
	}
	if e.kind() == unix.S_IFDIR {
		m.depth++
	}
	return m.pass.enc.entry(e)
}

func (m *merger) endDirectories(depth int) error {
	for ; m.depth > depth; m.depth-- {
		if err := m.pass.enc.entry(&entry{}); err != nil {
			return err
		}
	}
	return nil
}

func (m *merger) copyBlocks() error {
	for {
		b, err := m.entries.dec.block()
		if err != nil {
			return err
		}
		if err := m.pass.enc.block(b); err != nil || b.Len == 0 {
			return err
		}
		if !b.Sent {
			continue
		}
		if _, err := io.CopyN(m.pass.out, m.spool, int64(b.Len)); err != nil {
			return err
		}
	}
}
