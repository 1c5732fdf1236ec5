package mirror

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"

	"golang.org/x/sys/unix"
)

// A Repository is a receiver that keeps each pass as a version: a tree file lists the files and blocks, and pack files hold the blocks'
// data.

// stamp is the metadata that shows whether a file has changed since the last pass. The zero stamp matches no file, and
// is recorded for a file that could change without getting new timestamps.
type stamp struct {
	Inode        inode
	Size         int64
	Mtime, Ctime unix.Timespec
	Process      uint64
}

// process is a random ID of this process, which invalidates all stamps at a restart. That is needed because a power cut
// can lose a file's new timestamps and keep its new contents.
var process = rand.Uint64()

type inode struct{ Dev, Ino uint64 }

// row is a record in an index or in a Repository's tree file. It describes a file or, if Path is empty, a block of the
// preceding file.
type row struct {
	Path  string
	Kind  uint32 // the file type bits of st_mode
	Stamp stamp
	Mode  uint32 // only in the index of a pass

	Offset int64  // of a block in its file
	Hash   uint64 // of a block's data

	// Only a Repository sets these fields.
	Entry *entry // of a file; without a name, the row ends a directory
	Len   int
	CRC   uint32
	Pack  int   // number of the pack file that holds the block
	At    int64 // the block's offset in the pack file
}

func (r *row) isBlock() bool { return r.Path == "" && r.Entry == nil }

// index lists the files and block hashes of one pass, in an unlinked temporary file. The next pass walks in the same
// order, and so reads the index sequentially. The zero index records nothing.
type index struct {
	file *os.File
	buf  *bufio.Writer
	enc  *encoder
	err  error
	size int64 // the bytes written

	in *bufio.Reader // is read by rows; small, because seek empties it
	rows

	allocated int64    // the disk space of the files
	tracker   *tracker // tracks the changes since the pass began; may be nil
}

// scratchFile creates an unlinked temporary file in dir.
func scratchFile(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, ".index-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func newIndex(dir string) (*index, error) {
	f, err := scratchFile(dir)
	if err != nil {
		return nil, err
	}

	x := &index{file: f, buf: bufio.NewWriterSize(f, blockSize)}
	x.enc = newEncoder(x)
	return x, nil
}

// Write implements io.Writer, for the encoder.
func (x *index) Write(b []byte) (int, error) {
	x.size += int64(len(b))
	return x.buf.Write(b)
}

// add appends a row. rewind reports any error.
func (x *index) add(r *row) {
	if x.file != nil {
		x.err = cmp.Or(x.err, x.enc.row(r))
	}
}

// rewind ends writing, and reads from the start. A read error ends the index, and sets failed.
func (x *index) rewind() error {
	if x.file == nil {
		return nil
	}
	if err := cmp.Or(x.err, x.buf.Flush()); err != nil {
		return fmt.Errorf("keep the list of files on the sending host: %w", err)
	}
	if _, err := x.file.Seek(0, io.SeekStart); err != nil {
		return err
	}

	x.in = bufio.NewReader(x.file)
	x.rows = readRows(x.in)
	return nil
}

// seek makes the row that begins at a position the next one. The index must have been rewound.
func (x *index) seek(position int64) error {
	x.in.Reset(io.NewSectionReader(x.file, position, x.size-position))
	x.pop()
	if x.head == nil {
		return cmp.Or(x.failed, io.ErrUnexpectedEOF)
	}
	return nil
}

// rows reads rows in the order of a walk. The zero value has none.
type rows struct {
	decode func() (*row, error)
	head   *row // the next row; nil at the end
	failed error
}

func readRows(in *bufio.Reader) rows { return newRows(newDecoder(in).row) }

func newRows(decode func() (*row, error)) rows {
	x := rows{decode: decode}
	x.pop()
	return x
}

// pop returns head, and decodes the following row into head. A file's row is valid until the next file's is popped, and a block's
// until the next block's is.
func (x *rows) pop() *row {
	r := x.head
	next, err := x.decode()
	if err != nil {
		next = nil
		if !errors.Is(err, io.EOF) {
			x.failed = err
		}
	}

	x.head = next
	return r
}

// find advances to a file's row. It returns nil if there is none.
func (x *rows) find(path string) *row {
	for x.head != nil && isBefore(x.head.Path, path) {
		x.pop()
	}
	if x.head == nil || x.head.Path != path {
		return nil
	}
	return x.pop()
}

// isBefore reports whether a depth-first walk visits path a before b: a/b comes before a.b. The empty path of a block's row comes
// first, so find skips such rows.
func isBefore(a, b string) bool {
	if a == b {
		return false
	}
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return a[i] == '/' || b[i] != '/' && a[i] < b[i]
		}
	}
	return len(a) < len(b)
}

func (x *rows) atBlock() bool { return x.head != nil && x.head.isBlock() }

// block advances to a block of the file that was found last. It returns nil if there is none at that offset.
func (x *rows) block(offset int64) *row {
	for x.atBlock() && x.head.Offset < offset {
		x.pop()
	}
	if !x.atBlock() || x.head.Offset != offset {
		return nil
	}
	return x.head
}

func (x *index) close() {
	if x.tracker != nil {
		x.tracker.close()
	}
	if x.file != nil {
		_ = x.file.Close() // its contents are no longer needed
	}
}
