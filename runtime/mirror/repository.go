package mirror

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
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
//	N.tree   version N: a row for each file and each of its blocks, in the order of a pass; see tree.go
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

// Verify reads all of a version, and returns the paths of its damaged files.
func (r Repository) Verify(ctx context.Context, n int) (damaged map[string]bool, err error) {
	damaged = map[string]bool{}
	blocks := r.newBlockReader()
	defer blocks.close()
	var file string

	err = r.each(ctx, n, func(b *row) error {
		if !b.isBlock() {
			file = b.Path
		} else if _, err := blocks.read(b); err != nil {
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

	out := bufio.NewWriterSize(w, blockSize)
	_, _ = out.Write(key[:]) // Flush reports an error
	enc, listed := newEncoder(out), false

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
		return enc.row(&short)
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
	enc, inFile := newEncoder(out), false
	blocks := r.newBlockReader()
	defer blocks.close()

	err := r.each(ctx, n, func(is *row) error {
		if isKnown(is) {
			return enc.block(block{Offset: is.Offset, Len: is.Len, CRC: is.CRC})
		}
		if !is.isBlock() {
			if inFile {
				_ = enc.block(block{}) // ends the previous file; after an error, the next write fails too
			}
			inFile = is.Entry.hasBlocks()
			return enc.entry(is.Entry)
		}

		data, err := blocks.read(is)
		if err == nil {
			err = enc.block(block{Offset: is.Offset, Len: is.Len, CRC: is.CRC, Sent: true})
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
