package mirror

import (
	"bufio"
	"cmp"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// stamp changes whenever a file does. The zero stamp stands for a file that may change without notice.
type stamp struct {
	Inode        inode
	Size         int64
	Mtime, Ctime unix.Timespec
}

type inode struct{ Dev, Ino uint64 }

// row records a file that was sent or, if Path is empty, a block of the file before.
type row struct {
	Path  string
	Kind  uint32
	Stamp stamp

	Offset int64
	Hash   uint64
}

// index records what one pass has sent, in a file without a name. The next pass walks in the same order, and so reads it
// from start to end.
type index struct {
	file *os.File
	buf  *bufio.Writer
	enc  *gob.Encoder

	dec  *gob.Decoder
	head *row // the next row; nil at the end
	err  error
}

func newIndex(dir string) (*index, error) {
	f, err := os.CreateTemp(dir, ".index-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}

	buf := bufio.NewWriter(f)
	return &index{file: f, buf: buf, enc: gob.NewEncoder(buf)}, nil
}

// add appends a row. rewind reports any error.
func (x *index) add(r row) { x.err = cmp.Or(x.err, x.enc.Encode(r)) }

// rewind ends writing and begins reading.
func (x *index) rewind() error {
	if err := cmp.Or(x.err, x.buf.Flush()); err != nil {
		return fmt.Errorf("keep the list of files on the sending host: %w", err)
	}
	if _, err := x.file.Seek(0, io.SeekStart); err != nil {
		return err
	}

	x.dec = gob.NewDecoder(x.file)
	x.pop()
	return nil
}

// pop returns the next row. A read error ends the index, which only causes more to be sent.
func (x *index) pop() *row {
	r := x.head
	if x.head = new(row); x.dec.Decode(x.head) != nil {
		x.head = nil
	}
	return r
}

// find advances to a file's row. It returns nil if there is none.
func (x *index) find(path string) *row {
	for x.head != nil && x.head.Path != path && walkOrder(x.head.Path) < walkOrder(path) {
		x.pop()
	}
	if x.head == nil || x.head.Path != path {
		return nil
	}
	return x.pop()
}

// walkOrder returns a key by which a/b sorts before a.b.
func walkOrder(path string) string { return strings.ReplaceAll(path, "/", "\x00") }

func (x *index) atBlock() bool { return x.head != nil && x.head.Path == "" }

// has reports whether the file that was found last had this block.
func (x *index) has(b row) bool {
	for x.atBlock() && x.head.Offset < b.Offset {
		x.pop()
	}
	return x.atBlock() && *x.head == b
}

func (x *index) close() {
	if x.file != nil {
		_ = x.file.Close() // its contents are no longer needed
	}
}
