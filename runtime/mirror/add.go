package mirror

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/minio/highwayhash"
)

// A Repository stores each pass as a numbered version, in two files. The tree file has a row for each file and each block. The pack file
// has the data of the blocks that are new in this version.

// Add stores a pass that is relative to version base, and returns the new version's number. On success the version is
// verified and synced to disk. Sweep removes the files that a failed Add leaves behind.
func (r Repository) Add(from io.Reader, base int) (n int, err error) {
	return r.add(from, base, addOptions{})
}

// AddTemporary is like Add, for a repository that nothing reads after a crash. It does not wait for the disk.
func (r Repository) AddTemporary(from io.Reader, base int) (n int, err error) {
	return r.add(from, base, addOptions{isTemporary: true})
}

type addOptions struct {
	rehashKey   *hashKey // see adder
	isTemporary bool
}

func (r Repository) add(from io.Reader, base int, o addOptions) (n int, err error) {
	if err := os.MkdirAll(string(r), 0o700); err != nil {
		return 0, err
	}
	packs, err := r.numbers(packExt)
	if err != nil {
		return 0, err
	}
	trees, err := r.numbers(treeExt)
	if err != nil {
		return 0, err
	}

	in := bufio.NewReaderSize(from, blockSize)
	// The new number is above that of every existing file, including the leftovers of a failed Add.
	a := adder{Repository: r, n: slices.Max(slices.Concat(packs, trees, []int{0})) + 1, in: in, walk: walk{dec: newDecoder(in)}}
	a.rehashKey, a.pack.isTemporary = o.rehashKey, o.isTemporary
	a.blocks = r.newBlockReader()
	defer a.blocks.close()
	if a.last, err = r.open(base); err != nil {
		return 0, err
	}
	defer func() { err = cmp.Or(a.last.close(), err) }()

	if a.pack.file, err = os.OpenFile(r.path(a.n, packExt), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
		return 0, err
	}
	defer a.pack.file.Close()

	list, err := os.OpenFile(r.path(a.n, treeExt), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return 0, err
	}
	defer list.Close()

	if err := a.run(list); err != nil {
		return 0, err
	}
	if o.isTemporary {
		return a.n, nil
	}
	return a.n, errors.Join(a.pack.file.Sync(), list.Sync(), syncDir(string(r)), syncDir(filepath.Dir(string(r))))
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// adder merges a pass with the version before.
type adder struct {
	Repository
	walk
	in     io.Reader
	last   *version     // the rows of the base version
	blocks *blockReader // and its data

	rehashKey *hashKey // set if the pass has no hashes, because it comes from a repository with another key

	n    int // number of the new version
	tree *treeWriter
	pack packWriter
	buf  [blockSize]byte
}

func (a *adder) run(list io.Writer) error {
	a.tree = newTreeWriter(list)
	for !a.done {
		e, path, err := a.next()
		if err != nil {
			return err
		}
		if err := a.entry(e, path); err != nil {
			return withPath(path, err)
		}
	}

	if _, err := io.Copy(io.Discard, a.in); err != nil { // the sender may yet report a failure
		return err
	}
	return cmp.Or(a.pack.flush(), a.tree.finish())
}

// entry writes the rows for one entry of the pass and for its blocks. An entry without a name ends a directory, and an
// empty block ends a file.
func (a *adder) entry(e *entry, path string) error {
	if e.Name == "" || e.Action == link {
		return a.tree.add(&row{Path: path, Entry: e})
	}

	was := a.last.find(path)
	if e.Action == keep {
		return a.keep(e, was)
	}

	e.Action = create // a version lists all blocks, so it is restored without an earlier file to patch
	if err := a.tree.add(&row{Path: path, Entry: e}); err != nil || !e.hasBlocks() {
		return err
	}

	for end := int64(0); ; {
		b, err := a.dec.block()
		if err != nil || b.Len == 0 {
			return err
		}
		if !b.fits(end, e.Size) {
			return errMalformed
		}

		if err := a.block(b); err != nil {
			return err
		}
		end = b.Offset + int64(b.Len)
	}
}

// keep copies the rows of an unchanged file from the base version.
func (a *adder) keep(e *entry, was *row) error {
	if was == nil || was.Entry == nil {
		return errDiffers
	}
	if old := was.Entry; old.Action == link || old.Mode != e.Mode || old.Size != e.Size || old.Mtime != e.Mtime {
		return errDiffers
	}

	err := a.tree.add(was)
	for err == nil && a.last.atBlock() {
		err = a.tree.add(a.last.pop())
	}
	return err
}

// block records a block, and stores its data unless the base version has the same data. Even a block that was sent may
// turn out to be unchanged.
func (a *adder) block(b block) error {
	is, data := row{Offset: b.Offset, Hash: b.Hash, Len: b.Len, CRC: b.CRC}, a.buf[:b.Len]
	was := a.last.block(b.Offset)
	same := was != nil && was.Len == b.Len && was.CRC == b.CRC

	if b.Sent {
		if _, err := io.ReadFull(a.in, data); err != nil {
			return err
		}
		if same {
			kept, err := a.blocks.read(was)
			if err != nil {
				a.repair(was, data) // and store it again, because that part of the disk may be bad
			}
			same = bytes.Equal(kept, data)
		}
	}

	if a.rehashKey != nil && b.Sent {
		is.Hash = highwayhash.Sum64(data, a.rehashKey[:])
	} else if a.rehashKey != nil && same {
		is.Hash = was.Hash
	}

	switch {
	case same:
		is.Pack, is.At = was.Pack, was.At
	case !b.Sent || checksum(data) != b.CRC:
		return fmt.Errorf("at byte %d: %w", b.Offset, errDiffers)
	default:
		at, err := a.pack.add(data)
		if err != nil {
			return err
		}
		is.Pack, is.At = a.n, at
	}
	return a.tree.add(&is)
}

// repair overwrites a damaged block for the older versions that share it, if data matches the block's checksum and
// hash. Errors are ignored: Verify reports a block that is still damaged.
func (a *adder) repair(damaged *row, data []byte) {
	key, err := a.key()
	if err != nil || checksum(data) != damaged.CRC || highwayhash.Sum64(data, key[:]) != damaged.Hash {
		return
	}

	pack, err := os.OpenFile(a.path(damaged.Pack, packExt), os.O_WRONLY|os.O_CREATE|os.O_SYNC, 0o600)
	if err != nil {
		return
	}
	defer pack.Close()
	_, _ = pack.WriteAt(data, damaged.At)
}
