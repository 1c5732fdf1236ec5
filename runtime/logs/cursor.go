//go:build linux

package logs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
)

// cursor reads one file line by line. It only ever moves past whole lines, so a
// half-written last one is read again when it is complete.
type cursor struct {
	f          *os.File
	compressed bool // f is still compressed
	info       os.FileInfo
	id         fileID
	size       int64  // uncompressed size at the time of opening
	off        int64  // file offset of buf[0]
	buf        []byte // read but not yet returned
	last       []byte // the bytes before off when the end was reached; nil once reading goes on
	space      []byte // the memory of buf

	index string     // the path of the file's index, until gaps are read from it
	gaps  []gap      // ahead of the cursor
	times *timeRange // of a compressed file, if its header has them
}

const readSize = 32 << 10

// lastSize is the length of cursor.last. It covers the timestamp at the end of an entry.
const lastSize = 64

// before returns the bytes just before the cursor, or fewer if the file has shrunk.
func (c *cursor) before() []byte {
	b := make([]byte, min(c.off, lastSize))
	n, _ := c.f.ReadAt(b, c.off-int64(len(b))) // the next read reports an error
	return b[:n]
}

// noteEnd saves the bytes before the cursor at the end of the file. It rewinds if the file was truncated, as by
// logrotate.
func (c *cursor) noteEnd() (rewound bool) {
	c.last = c.before()
	if rewound = int64(len(c.last)) < min(c.off, lastSize); rewound {
		c.off, c.last = 0, nil
	}
	return rewound
}

// checkEnd rewinds if the bytes that noteEnd saved have changed: the file was truncated, and may have grown again.
func (c *cursor) checkEnd() {
	if c.last != nil && !bytes.Equal(c.last, c.before()) {
		c.off = 0
	}
	c.last = nil
}

// next returns the next complete line without its newline, or nil if there is none yet. The next call overwrites it.
func (c *cursor) next() ([]byte, error) {
	if err := c.unpack(); err != nil {
		return nil, err
	}

	c.checkEnd()
	seen := 0 // this many bytes at the start of buf are known to have no newline
	for {
		if i := bytes.IndexByte(c.buf[seen:], '\n'); i >= 0 {
			line := c.buf[:seen+i]
			c.buf = c.buf[seen+i+1:]
			c.off += int64(len(line)) + 1
			if len(line) == 0 {
				seen = 0
				continue
			}
			return line, nil
		}

		if len(c.buf) > maxEncoded { // too long for an entry: skip it
			c.off += int64(len(c.buf))
			c.buf = c.buf[:0]
		}

		seen = len(c.buf)
		c.space = slices.Grow(append(c.space[:0], c.buf...), readSize)
		n, err := c.f.ReadAt(c.space[seen:seen+readSize], c.off+int64(seen))
		c.buf = c.space[:seen+n]
		if n > 0 {
			continue
		}

		// Discard the partial line: the writer truncates it if the disk is full.
		c.buf = nil
		if !errors.Is(err, io.EOF) {
			return nil, err
		}
		seen = 0
		if !c.noteEnd() {
			return nil, nil
		}
	}
}

// tail finds where the last lines begin, from the newest file backwards.
type tail struct {
	want    int             // the number of lines that --tail asks for
	count   int             // the number of lines found so far
	started map[string]bool // streams whose newer entries were seen
}

// scan reads a file backwards. If the tail starts in this file, scan moves the cursor there and returns true.
func (t *tail) scan(c *cursor) (done bool, err error) {
	if err := c.unpack(); err != nil {
		return false, err
	}

	if c.off, err = lineEnd(c.f, c.size); err != nil {
		return false, err
	}
	if t.want == 0 {
		return true, nil
	}

	var window []byte // the bytes before c.off that have been read
	for c.off > 0 {
		start := bytes.LastIndexByte(window[:max(len(window)-1, 0)], '\n') + 1
		if unread := c.off - int64(len(window)); start == 0 && unread > 0 {
			more := make([]byte, min(unread, int64(max(readSize, len(window)))))
			if _, err := c.f.ReadAt(more, unread-int64(len(more))); err != nil {
				return false, err
			}
			window = append(more, window...)
			continue
		}

		line := window[start : len(window)-1]
		if t.begins(line) {
			if t.count == t.want {
				return true, nil
			}
			t.count++
		}
		c.off -= int64(len(line)) + 1
		window = window[:start]
	}
	return false, nil
}

// begins reports whether a JSON entry, read backwards, counts as another line of output. One line of output may be
// split into several entries. A partial entry, whose text has no final newline, belongs to the following one, unless it
// is the last of its stream. An entry that cannot be decoded does not count.
func (t *tail) begins(line []byte) bool {
	e, err := decode(line)
	if err != nil {
		return false
	}
	if t.started == nil {
		t.started = map[string]bool{}
	}
	first := !t.started[e.Stream]
	t.started[e.Stream] = true
	return first || !e.Partial()
}

// lineEnd returns the offset after the last newline in the first size bytes of f, or 0.
func lineEnd(f *os.File, size int64) (int64, error) {
	buf := make([]byte, 4<<10)
	for size > 0 {
		n := min(int64(len(buf)), size)
		if _, err := f.ReadAt(buf[:n], size-n); err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		if i := bytes.LastIndexByte(buf[:n], '\n'); i >= 0 {
			return size - n + int64(i) + 1, nil
		}
		size -= n
	}
	return 0, nil
}
