package lab

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The operations of linux/fuse.h that a passthrough knows.
const (
	opLookup      = 1
	opForget      = 2
	opGetattr     = 3
	opSetattr     = 4
	opMkdir       = 9
	opUnlink      = 10
	opRmdir       = 11
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opStatfs      = 17
	opRelease     = 18
	opFsync       = 20
	opFlush       = 25
	opInit        = 26
	opOpendir     = 27
	opReaddir     = 28
	opReleasedir  = 29
	opFsyncdir    = 30
	opCreate      = 35
	opInterrupt   = 36
	opBatchForget = 42
)

const maxWrite = 128 << 10

var native = binary.NativeEndian

// passthrough serves a directory over FUSE (fuse(4)): files and directories, without links, renaming or a change of
// owner or mode. It lets the kernel cache nothing, so that every call reaches it.
type passthrough struct {
	paths []string // by node ID
}

func newPassthrough(dir string) *passthrough { return &passthrough{paths: []string{1: dir}} }

func wantsAnswer(request []byte) bool {
	op := native.Uint32(request[4:])
	return op != opForget && op != opBatchForget && op != opInterrupt
}

// answer returns the reply to one of the kernel's requests.
func (p *passthrough) answer(request []byte) []byte {
	op, unique, node := native.Uint32(request[4:]), native.Uint64(request[8:]), native.Uint64(request[16:])
	body, err := p.do(op, p.paths[node], request[40:])

	var errno unix.Errno
	if err != nil {
		body, errno = nil, unix.EIO
		errors.As(err, &errno)
	}
	return slices.Concat(words(uint32(16+len(body)), -uint32(errno)), longs(unique), body)
}

func (p *passthrough) do(op uint32, path string, in []byte) ([]byte, error) {
	child := func(at int) string {
		name, _, _ := strings.Cut(string(in[at:]), "\x00")
		return filepath.Join(path, name)
	}
	const directIO, hasSize = 1, 1 << 3

	switch op {
	case opInit:
		return slices.Concat(words(7, 31, 0, 0, 0, maxWrite), make([]byte, 40)), nil
	case opLookup:
		return p.entry(child(0), nil)
	case opMkdir:
		return p.entry(child(8), unix.Mkdir(child(8), native.Uint32(in)))
	case opCreate:
		entry, err := p.entry(child(16), unix.Mknod(child(16), native.Uint32(in[4:]), 0))
		return slices.Concat(entry, words(0, 0, directIO, 0)), err
	case opUnlink, opRmdir:
		return nil, os.Remove(child(0))
	case opSetattr:
		if native.Uint32(in)&hasSize != 0 {
			if err := os.Truncate(path, int64(native.Uint64(in[16:]))); err != nil {
				return nil, err
			}
		}
		fallthrough
	case opGetattr:
		attr, err := attributes(path)
		return slices.Concat(longs(0, 0), attr), err
	case opOpen:
		return words(0, 0, directIO, 0), nil
	case opOpendir:
		return words(0, 0, 0, 0), nil
	case opRead, opWrite:
		return transfer(op, path, in)
	case opReaddir:
		return entries(path, int(native.Uint64(in[8:])), int(native.Uint32(in[16:])))
	case opStatfs:
		var st unix.Statfs_t
		err := unix.Statfs(path, &st)
		return slices.Concat(longs(st.Blocks, st.Bfree, st.Bavail, st.Files, st.Ffree), words(uint32(st.Bsize), 255), make([]byte, 32)), err
	case opRelease, opReleasedir, opFlush, opFsync, opFsyncdir:
		return nil, nil
	}
	return nil, unix.ENOSYS
}

// entry returns the fuse_entry_out of a path, unless making that has failed with err.
func (p *passthrough) entry(path string, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	if !slices.Contains(p.paths, path) {
		p.paths = append(p.paths, path)
	}
	attr, err := attributes(path)
	return slices.Concat(longs(uint64(slices.Index(p.paths, path)), 0, 0, 0, 0), attr), err
}

// attributes returns a fuse_attr.
func attributes(path string) ([]byte, error) {
	var st unix.Stat_t
	err := unix.Stat(path, &st)
	return slices.Concat(
		longs(st.Ino, uint64(st.Size), uint64(st.Blocks), uint64(st.Atim.Sec), uint64(st.Mtim.Sec), uint64(st.Ctim.Sec)),
		words(0, uint32(st.Mtim.Nsec), uint32(st.Ctim.Nsec), st.Mode, uint32(st.Nlink), st.Uid, st.Gid, 0, 0, 0)), err
}

// transfer reads or writes.
func transfer(op uint32, path string, in []byte) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	offset, size := int64(native.Uint64(in[8:])), int64(native.Uint32(in[16:]))
	if op == opRead {
		return io.ReadAll(io.NewSectionReader(f, offset, size))
	}
	n, err := f.WriteAt(in[40:], offset)
	return words(uint32(n), 0), err
}

// entries returns as many fuse_dirents as fit into size.
func entries(dir string, from, size int) (out []byte, err error) {
	all, err := os.ReadDir(dir)
	for i := from; i < len(all); i++ {
		name := all[i].Name()
		entry := slices.Concat(longs(uint64(i+1), uint64(i+1)), words(uint32(len(name)), unix.DT_UNKNOWN), []byte(name), make([]byte, -len(name)&7))
		if len(out)+len(entry) > size {
			break
		}
		out = append(out, entry...)
	}
	return out, err
}

func words(values ...uint32) (b []byte) {
	for _, v := range values {
		b = native.AppendUint32(b, v)
	}
	return b
}

func longs(values ...uint64) (b []byte) {
	for _, v := range values {
		b = native.AppendUint64(b, v)
	}
	return b
}
