package mirror

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/minio/highwayhash"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
)

// settleTime is the coarsest timestamp resolution of any file system. A file that changed more recently than this could
// change again and keep its timestamps.
const settleTime = 2 * time.Second

// flushEvery is the distance between the file offsets at which an unchanged block flushes the stream.
const flushEvery = 64 * blockSize

var errPathTooLong = errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("the path has over %d bytes: shorten it", MaxPath))

// hashKey is random, so that no content can be made to look unchanged.
type hashKey [highwayhash.Size]byte

func newHashKey() (k hashKey) {
	_, _ = rand.Read(k[:]) // never fails
	return k
}

// Sender copies one directory to one receiver, in passes. A pass lists all files, but has the data of only those blocks
// that have changed since the pass before. If a pass fails on either side, start over with a new Sender.
type Sender struct {
	dir, scratch string
	key          hashKey
	last         *index // the files and block hashes of the last pass, in a temporary file
	now          func() time.Time
	tracks       bool // passes also watch the directory for changes; see TrackChanges
}

// NewSender returns a Sender for dir, which keeps its index in the directory scratch.
func NewSender(dir, scratch string) *Sender {
	return &Sender{dir: dir, scratch: scratch, key: newHashKey(), last: &index{}, now: time.Now}
}

// Resume reads the hash key and the index that Repository.Index has written for a stored version of the directory. The
// next pass then sends only the changes since that version.
func (s *Sender) Resume(from io.Reader) error {
	x, err := newIndex(s.scratch)
	if err != nil {
		return err
	}
	s.last.close()
	s.last = x

	if _, err := io.ReadFull(from, s.key[:]); err != nil {
		return err
	}
	if _, err := io.Copy(x, from); err != nil {
		return err
	}
	return x.rewind()
}

// Allocated returns the disk space of the files that the last Send has seen, in bytes.
func (s *Sender) Allocated() int64 { return s.last.allocated }

// Close frees the index.
func (s *Sender) Close() { s.last.close() }

// Send writes one pass to w. It calls sent with the size of each block that it had to send.
func (s *Sender) Send(ctx context.Context, w io.Writer, sent func(bytes int)) error {
	p := s.newPass(w, sent)
	return p.run(ctx, nil)
}

func (s *Sender) newPass(w io.Writer, sent func(int)) *pass {
	out := bufio.NewWriterSize(w, bufferSize)
	p := &pass{Sender: s, next: &index{}, out: out, enc: newEncoder(out), sent: sent, links: map[inode]string{}}
	p.disk.isReliable = map[uint64]bool{}
	p.contents = func(ctx context.Context, f *os.File, e *entry) error { return p.blocks(ctx, f, 0, e.Size) }
	return p
}

// run sends the selected paths, or all paths if selected is nil. Unless the pass is final, its index replaces the last.
func (p *pass) run(ctx context.Context, selected *selection) error {
	root, err := os.Open(p.dir)
	if err != nil {
		return err
	}
	defer root.Close()

	if !p.final {
		if p.next, err = newIndex(p.scratch); err != nil {
			return err
		}
		if p.tracks {
			p.next.tracker = startTracker(root, p.scratch)
		}
		defer func() {
			p.last.close()
			p.last = p.next
		}()
	}

	if err := p.entry(ctx, root, ".", ".", selected); err != nil {
		return err
	}
	return errors.Join(p.next.rewind(), p.out.Flush())
}

// pass is one walk of the directory. It opens files relative to their parent's descriptor and follows no symlink, so a
// container cannot make it read outside the directory.
type pass struct {
	*Sender
	out   *bufio.Writer
	enc   *encoder
	next  *index // the index that this pass writes
	sent  func(int)
	links map[inode]string // first path of each hard-linked file
	buf   [blockSize]byte

	current entry // of the file that is being sent
	disk    writeback

	contents func(context.Context, *os.File, *entry) error // handles a changed file's data
	// final is set for a Capture, which no pass follows. So it needs no new index, and no writeback by
	// writeback.trapMappedWrites.
	final bool
}

// entry sends a file's entry, followed by the file's blocks or the directory's selected children.
func (p *pass) entry(ctx context.Context, dir *os.File, name, path string, selected *selection) error {
	if len(path)-len("./") > MaxPath {
		return errPathTooLong
	}
	if selected != nil { // jump over the index's rows for the paths that are not selected
		if err := p.last.tracker.skipTo(p.last, path); err != nil {
			return err
		}
	}
	previous := p.last.find(path)

	var st unix.Stat_t
	f, inspected, err := p.inspect(dir, name, previous, &st)
	// A Capture takes the paths that are not selected for unchanged, so everything below a removed path must be
	// selected.
	if errors.Is(err, fs.ErrNotExist) {
		selected.selectWhole()
		return nil // removed meanwhile
	}
	if err != nil {
		return err
	}
	if f != nil {
		defer f.Close()
	}

	e := p.describe(&st, previous, name, path)
	var contents *os.File
	if e.hasBlocks() {
		if contents, err = reopen(f); err != nil {
			return err
		}
		defer contents.Close()
	}
	if err := cmp.Or(p.complete(e, &st, inspected, f, contents), ctx.Err()); err != nil {
		return err
	}
	if err := p.enc.entry(e); err != nil {
		return err
	}

	p.record(f, e, &st, path)
	if e.Action == create || e.Action == link {
		selected.selectWhole() // the last pass's entries below this path are obsolete
	}

	switch {
	case e.kind() == unix.S_IFDIR:
		return p.directory(ctx, f, path, selected)
	case e.Action == keep && !p.final:
		// Carry the unchanged file's block hashes over to the new index.
		for p.last.atBlock() {
			p.next.add(p.last.pop())
		}
	case e.hasBlocks():
		return p.contents(ctx, contents, e)
	}
	return nil
}

// inspect fills st, and opens the file with O_PATH. It returns no file for one that is unchanged since the last pass, unless that is
// a directory. previous is its row in that pass, or nil. With a file, it returns a time before st was filled.
func (p *pass) inspect(dir *os.File, name string, previous *row, st *unix.Stat_t) (f *os.File, before time.Time, err error) {
	if previous != nil && previous.Kind != unix.S_IFDIR {
		if err := unix.Fstatat(fd(dir), name, st, unix.AT_SYMLINK_NOFOLLOW); err != nil || isUnchanged(previous, st) {
			return nil, before, err
		}
	}

	before = p.now()
	if f, err = openAt(dir, name, unix.O_PATH); err != nil {
		return nil, before, err
	}
	if err := unix.Fstat(fd(f), st); err != nil {
		return nil, before, errors.Join(err, f.Close())
	}
	return f, before, nil
}

// isUnchanged reports whether a file has the same stamp as in the last pass: its inode, size and times, and a random ID of this process.
func isUnchanged(previous *row, st *unix.Stat_t) bool {
	return previous.Kind == st.Mode&unix.S_IFMT && previous.Stamp == stampOf(st)
}

func stampOf(st *unix.Stat_t) stamp {
	return stamp{inode{st.Dev, st.Ino}, st.Size, st.Mtim, st.Ctim, process}
}

// describe compares a file with the last pass. The entry is valid until the next call.
func (p *pass) describe(st *unix.Stat_t, previous *row, name, path string) *entry {
	e := &p.current
	*e = entry{Name: name, Mode: st.Mode, UID: st.Uid, GID: st.Gid, Size: st.Size, Mtime: st.Mtim, Device: st.Rdev}
	e.inode = inode{st.Dev, st.Ino}

	e.isHardLinked = e.kind() != unix.S_IFDIR && st.Nlink > 1
	if e.isHardLinked {
		if first, ok := p.links[e.inode]; ok {
			e.Action, e.Target = link, first
			return e
		}
		p.links[e.inode] = path
	}

	switch {
	case previous == nil || previous.Kind != e.kind(): // the action stays create
	case isUnchanged(previous, st):
		e.Action = keep
	case e.kind() == unix.S_IFREG || e.kind() == unix.S_IFDIR:
		e.Action = patch
	}
	return e
}

// complete adds the stamp, a symlink's target and the extended attributes to the entry of a changed file. f is open with O_PATH, and
// contents for reading if the file is a regular one.
func (p *pass) complete(e *entry, st *unix.Stat_t, inspected time.Time, f, contents *os.File) (err error) {
	if e.Action == keep || e.Action == link {
		return nil
	}

	// If a later write might leave the timestamps unchanged, the file gets no stamp, so that the next pass reads it.
	age := inspected.Sub(time.Unix(st.Ctim.Unix()))
	if age >= settleTime && (contents == nil || !p.final && p.disk.trapMappedWrites(contents, st.Dev, age)) {
		e.Stamp = stampOf(st)
	}

	if e.kind() == unix.S_IFLNK {
		n, err := unix.Readlinkat(fd(f), "", p.buf[:])
		if err != nil {
			return err
		}
		e.Target = string(p.buf[:n])
	}
	e.Xattrs, err = archive.Xattrs(fd(cmp.Or(contents, f))) // it takes longer with O_PATH
	return err
}

// record adds a file to the index for the next pass. f is as inspect has returned it.
func (p *pass) record(f *os.File, e *entry, st *unix.Stat_t, path string) {
	if p.next.tracker != nil {
		p.next.tracker.add(f, e, path, p.next.size)
	}
	if e.Action == link {
		return
	}

	if e.kind() != unix.S_IFDIR {
		p.next.allocated += st.Blocks * 512 // the unit of stat(2)
	}
	current := row{Path: path, Kind: e.kind(), Mode: e.Mode, Stamp: e.Stamp}
	if e.Action == keep {
		current.Stamp = stampOf(st)
	}
	p.next.add(&current)
}

func (p *pass) directory(ctx context.Context, f *os.File, path string, selected *selection) error {
	dir, err := reopen(f)
	if err != nil {
		return err
	}
	defer dir.Close()

	var names []string
	if selected.isWhole() {
		names, err = sortedNames(dir)
	} else {
		names = slices.Sorted(maps.Keys(selected.children))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a directory that was removed meanwhile is sent as empty
		return err
	}

	for _, name := range names {
		child := path + "/" + name
		if err := p.entry(ctx, dir, name, child, selected.child(name)); err != nil {
			return withPath(child, err)
		}
	}
	return p.enc.entry(&entry{})
}

// blocks sends size bytes of f as the blocks of one file, skipping holes. start is the file's offset in f, and must be
// a multiple of blockSize.
func (p *pass) blocks(ctx context.Context, f *os.File, start, size int64) error {
	for offset, end := start, start+size; offset < end; {
		data, err := archive.NextData(f, archive.Extent{Start: offset, End: end})
		if err != nil {
			return err
		}

		for offset = data.Start; offset < data.End; {
			size := min(blockSize-offset%blockSize, data.End-offset)
			if err := errors.Join(ctx.Err(), p.block(f, start, offset-start, p.buf[:size])); err != nil {
				return err
			}
			offset += size
		}
	}
	return p.enc.block(block{})
}

func (p *pass) block(f *os.File, start, offset int64, data []byte) error {
	n, err := f.ReadAt(data, start+offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	clear(data[n:]) // the file has shrunk, which the next pass will see

	current, previous := row{Offset: offset, Hash: highwayhash.Sum64(data, p.key[:])}, p.last.block(offset)
	p.next.add(&current)

	changed := previous == nil || previous.Hash != current.Hash
	b := block{Offset: offset, Len: len(data), CRC: checksum(data), Hash: current.Hash, Sent: changed}
	if err := p.enc.block(b); err != nil {
		return err
	}

	if b.Sent {
		p.sent(len(data))
		_, err = p.out.Write(data)
		return err
	}
	if offset > 0 && offset%flushEvery == 0 {
		return p.out.Flush() // let the receiver verify meanwhile
	}
	return nil
}
