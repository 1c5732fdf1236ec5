package mirror

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
)

// Repository is the path of a directory that keeps versions of one tree. Each version comes from a pass, which is the
// stream in which a Sender lists the tree's files, depth first, with their changed blocks. Versions count from 1; 0
// stands for none.
//
//	key      the key of the block hashes
//	N.tree   version N: a row for each file and each of its blocks, in the order of a pass; gob, gzipped
//	N.pack   the blocks that version N added, concatenated
//
// A block that is unchanged stays where it is, so versions share it on any file system. The tree's files are stored
// only as rows and blocks, so nothing in a repository can be run or opened as a device, whatever the tree has.
//
// Add and Sweep must not run concurrently. A version can be read at any time, as long as Sweep keeps it.
type Repository string

const treeExt, packExt = ".tree", ".pack"

var errDamaged = errdefs.ErrDataLoss.WithMessage("the copy is damaged")

func (r Repository) path(version int, ext string) string {
	return filepath.Join(string(r), strconv.Itoa(version)+ext)
}

// numbers returns the versions that have a file of one kind.
func (r Repository) numbers(ext string) (all []int, err error) {
	files, err := os.ReadDir(string(r))
	for _, f := range files {
		if n, err := strconv.Atoi(strings.TrimSuffix(f.Name(), ext)); err == nil {
			all = append(all, n)
		}
	}
	return all, err
}

// version is an open N.tree.
type version struct {
	rows
	file *os.File
}

func (r Repository) open(n int) (*version, error) {
	if n == 0 {
		return &version{}, nil
	}

	f, err := os.Open(r.path(n, treeExt))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}

	// gzip's checksum is at the end, so read the whole file once before trusting any row.
	z, err := gzip.NewReader(f)
	if err == nil {
		_, err = io.Copy(io.Discard, z)
	}
	if err == nil {
		err = z.Reset(io.NewSectionReader(f, 0, math.MaxInt64))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %s: %w", errDamaged, f.Name(), err), f.Close())
	}
	return &version{readRows(z), f}, nil
}

// close returns an error if the rows have ended early.
func (v *version) close() error {
	_ = v.file.Close() // it was only read
	if v.failed != nil {
		return fmt.Errorf("%w: %s: %w", errDamaged, v.file.Name(), v.failed)
	}
	return nil
}

// each calls fn with all rows of a version.
func (r Repository) each(ctx context.Context, n int, fn func(*row) error) error {
	v, err := r.open(n)
	if err != nil {
		return err
	}

	for v.head != nil && err == nil {
		err = cmp.Or(ctx.Err(), fn(v.pop()))
	}
	return cmp.Or(v.close(), err)
}

// read returns a block's data in buf, verified.
func (r Repository) read(b *row, buf *[blockSize]byte) ([]byte, error) {
	data := buf[:min(max(b.Len, 0), blockSize)]
	f, err := os.Open(r.path(b.Pack, packExt))
	if err == nil {
		defer f.Close()
		_, err = f.ReadAt(data, b.At)
	}

	if err != nil {
		return nil, fmt.Errorf("%w: %v", errDamaged, err) //nolint:errorlint // callers must not see io.EOF
	}
	if checksum(data) != b.CRC {
		return nil, fmt.Errorf("%w: %s differs at byte %d", errDamaged, f.Name(), b.At)
	}
	return data, nil
}

// Size returns the bytes in the files of version n, and how many of them were added by versions later than after.
func (r Repository) Size(ctx context.Context, n, after int) (size, added int64, err error) {
	err = r.each(ctx, n, func(b *row) error {
		size += int64(b.Len)
		if b.Pack > after {
			added += int64(b.Len)
		}
		return nil
	})
	return size, added, err
}

// Verify reads all of a version, and returns the paths of its damaged files.
func (r Repository) Verify(ctx context.Context, n int) (damaged map[string]bool, err error) {
	damaged = map[string]bool{}
	var buf [blockSize]byte
	var file string

	err = r.each(ctx, n, func(b *row) error {
		if !b.isBlock() {
			file = b.Path
		} else if _, err := r.read(b, &buf); err != nil {
			damaged[file] = true
		}
		return nil
	})
	return damaged, err
}

// Index describes a version for Sender.Resume. It leaves out the damaged files, so that they are sent again.
func (r Repository) Index(ctx context.Context, w io.Writer, n int, damaged map[string]bool) error {
	key, err := r.key()
	if err != nil {
		return err
	}

	out := bufio.NewWriterSize(w, bufferSize)
	_, _ = out.Write(key[:]) // Flush reports an error
	enc, listed := gob.NewEncoder(out), false

	err = r.each(ctx, n, func(is *row) error {
		short := row{Offset: is.Offset, Hash: is.Hash}
		if e := is.Entry; e != nil {
			// listed also applies to the block rows that follow this file. A Sender's index has no rows for the ends of
			// directories, which have no name, or for further hard links.
			listed = e.Name != "" && e.Action != link && !damaged[is.Path]
			short = row{Path: is.Path, Kind: e.kind(), Stamp: e.Stamp}
		}
		if !listed {
			return nil
		}
		return enc.Encode(short)
	})
	return cmp.Or(err, out.Flush())
}

// key returns the hash key, and creates the repository's directory and the key if they are missing. With a new key no
// stored hash matches, so unchanged blocks are sent again.
func (r Repository) key() (hashKey, error) {
	path, key := filepath.Join(string(r), "key"), newHashKey()
	b, err := os.ReadFile(path)
	if len(b) == len(key) {
		return hashKey(b), nil
	}

	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = cmp.Or(os.MkdirAll(string(r), 0o700), os.WriteFile(path, key[:], 0o600))
	}
	return key, err
}

// Send writes a version as a pass that has the data of all blocks, from which Receive restores the tree.
func (r Repository) Send(ctx context.Context, w io.Writer, n int) error {
	return r.SendChanges(ctx, w, n, 0)
}

// send writes a version as a pass. It calls isKnown with each row in turn, and leaves out the data of the blocks for which that is true.
func (r Repository) send(ctx context.Context, w io.Writer, n int, isKnown func(*row) bool) error {
	out := bufio.NewWriterSize(w, bufferSize)
	enc, inFile := gob.NewEncoder(out), false
	var buf [blockSize]byte

	err := r.each(ctx, n, func(is *row) error {
		if isKnown(is) {
			return enc.Encode(block{Offset: is.Offset, Len: is.Len, CRC: is.CRC})
		}
		if !is.isBlock() {
			if inFile {
				_ = enc.Encode(block{}) // ends the previous file; after an error, the next Encode fails too
			}
			inFile = is.Entry.hasBlocks()
			return enc.Encode(is.Entry)
		}

		data, err := r.read(is, &buf)
		if err == nil {
			err = enc.Encode(block{Offset: is.Offset, Len: is.Len, CRC: is.CRC, Sent: true})
		}
		if err == nil {
			_, err = out.Write(data)
		}
		return err
	})
	if err != nil {
		return err
	}
	return out.Flush()
}
