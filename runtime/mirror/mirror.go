// Package mirror copies a directory that is in use to another host, in passes. Each pass sends only the blocks that
// differ from the pass before. After a pass during which nothing wrote to the directory, the copy is exact and on disk:
// contents, holes, owners, modes, modification times, extended attributes and links.
//
// A pass is a one-way stream that lists the whole tree, depth first and sorted by name:
//
//	tree      = directory
//	directory = entry (directory | file | entry)* entry{}
//	file      = entry (block data?)* block{}
//
// Entries and blocks are records; see codec.go. The receiver checks unchanged entries against its copy, and reads back every block
// of a changed file. Memory grows only with the longest directory and the number of hard-linked files.
//
// Instead of a directory, a Repository can receive the passes. It keeps each as a version.
package mirror

import (
	"hash/crc32"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
)

const (
	blockSize  = 64 << 10
	bufferSize = 256 << 10
)

// MaxPath is the length of the longest path in a directory that can be copied, in bytes. The memory of a pass grows with its square.
const MaxPath = 16 << 10

// action tells the receiver what to do with an entry.
type action int

const (
	create action = iota // replace whatever has that name
	patch                // update the file or directory of the last pass
	keep                 // the file is unchanged since the last pass
	link                 // create a hard link to Target
)

// entry describes a file of any type. An entry without a name marks the end of a directory.
type entry struct {
	Name     string
	Action   action
	Mode     uint32 // st_mode: file type and permissions
	UID, GID uint32
	Size     int64
	Mtime    unix.Timespec
	Device   uint64
	Target   string // of a symlink or hard link
	Xattrs   map[string]string
	Stamp    stamp // inode, size and times; a Repository keeps them for a later Sender to compare

	// These are not sent.
	inode        inode
	isHardLinked bool
}

func (e *entry) kind() uint32 { return e.Mode & unix.S_IFMT }

// hasBlocks reports whether blocks follow the entry in a pass.
func (e *entry) hasBlocks() bool {
	return e.kind() == unix.S_IFREG && (e.Action == create || e.Action == patch)
}

// hasValidName rejects ".", ".." and names with a slash, which do not name a child of the entry's directory.
func (e *entry) hasValidName() bool {
	return e.Name != "." && e.Name != ".." && !strings.Contains(e.Name, "/")
}

// block is a part of a file. Ranges without a block are holes. An empty block marks the end of the file.
type block struct {
	Offset int64
	Len    int
	CRC    uint32 // lets the receiver verify its copy
	Hash   uint64 // a Repository keeps it, so that a later Sender can tell whether the block has changed
	Sent   bool   // the data follows
}

// fits reports whether the block can be the next of a file whose last block ended at end.
func (b block) fits(end, size int64) bool {
	return b.Len > 0 && b.Len <= blockSize && b.Offset >= end && b.Offset <= size-int64(b.Len)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func fd(f *os.File) int { return int(f.Fd()) }

// procPath returns a path that refers to the open file itself.
func procPath(f *os.File) string { return "/proc/self/fd/" + strconv.Itoa(fd(f)) }

// openAt opens an entry of dir without following a symlink.
func openAt(dir *os.File, name string, flags int) (*os.File, error) {
	n, err := unix.Openat(fd(dir), name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(n), name), nil
}

// reopen opens a regular file or a directory for reading, given its descriptor with O_PATH.
func reopen(f *os.File) (*os.File, error) {
	n, err := unix.Open(procPath(f), unix.O_RDONLY|unix.O_CLOEXEC, 0) // os.Open would also offer it to the poller
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(n), f.Name()), nil
}

func sortedNames(dir *os.File) ([]string, error) {
	names, err := dir.Readdirnames(-1)
	slices.Sort(names)
	return names, err
}

// withPath adds a file's path to err, unless a deeper level of the walk has already added a path.
func withPath(path string, err error) error {
	if named, ok := err.(*os.PathError); err == nil || ok && named.Op == "copy" { //nolint:errorlint // never wrapped
		return err
	}
	return &os.PathError{Op: "copy", Path: archive.ShortPath(path), Err: err}
}
