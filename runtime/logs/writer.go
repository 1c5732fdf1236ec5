//go:build linux

package logs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/minictl/minictl/runtime/diskspace"
)

// partialDelay is how long the writer waits for the rest of a line: long enough
// that a program's several writes of one line stay one entry, short enough that
// a prompt appears at once.
const partialDelay = 100 * time.Millisecond

// Limits control log rotation.
type Limits struct {
	// MaxSize is the size in bytes at which the file is rotated; 0: never.
	MaxSize int64
	// MaxFiles is how many files are kept, the current one included; less than 2
	// means that rotation empties the file.
	MaxFiles int
	// Compress enables gzip for rotated files.
	Compress bool
}

// Writer appends a container's output to the log in one directory. It never
// fails its caller: what cannot be written (disk full) is dropped, counted, and
// reported in the log itself once there is room again.
type Writer struct {
	dir    string
	limits Limits
	attrs  map[string]string // of every entry

	mu        sync.Mutex
	file      *os.File
	size      int64 // up to the end of the last whole entry
	disk      diskspace.FileSystem
	nextCheck int64  // the size at which to check the free space again
	indexed   int64  // the size up to which the file is known to be indexed
	dropped   int    // the number of lost entries that the log does not report yet
	noted     bool   // buf starts with a notice about dropped entries
	cause     error  // why the last entry was dropped
	buf       []byte // encoded entries that commit has yet to write
	streams   map[string]*stream
	closed    bool

	compressing sync.WaitGroup // the compression of the newest rotated file

	sink     Sink // nil: none
	sinkDown bool // the last Send failed
}

// Sink is an external destination of a log.
type Sink interface {
	// Send sends one line. A partial line has no trailing newline.
	Send(at time.Time, fromStderr, partial bool, line []byte) error
	Close() error
}

// NewForwarder is like NewWriter, but also sends entries to a sink, which it owns. If dir is empty, it writes no files.
func NewForwarder(dir string, l Limits, attrs map[string]string, to Sink) (w *Writer, err error) {
	w = &Writer{attrs: attrs, streams: map[string]*stream{}}
	if dir != "" {
		if w, err = NewWriter(dir, l, attrs); err != nil {
			return nil, err
		}
	}
	w.sink = to
	return w, nil
}

// stream assembles one stream's lines.
type stream struct {
	name  string
	held  []byte      // start of a line
	since time.Time   // when the line's first byte arrived
	timer *time.Timer // flushes held if the line is not completed
}

// NewWriter opens the log in dir, which is made if absent. An entry that a
// power failure cut in half is removed. Each entry is given attrs.
func NewWriter(dir string, l Limits, attrs map[string]string) (*Writer, error) {
	if err := os.MkdirAll(dir, 0o710); err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	if err := removeLeftovers(dir); err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}

	w := &Writer{dir: dir, limits: l, attrs: attrs, streams: map[string]*stream{}, disk: diskspace.At(dir)}
	if err := w.open(os.O_APPEND); err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}

	if err := w.repair(); err != nil {
		w.file.Close()
		return nil, fmt.Errorf("open log: %w", err)
	}
	return w, nil
}

func (w *Writer) open(flag int) error {
	f, err := os.OpenFile(filepath.Join(w.dir, fileName), os.O_CREATE|os.O_RDWR|flag, 0o640)
	if err != nil {
		return err
	}
	w.file, w.size, w.indexed = f, 0, 0
	return nil
}

// repair cuts the file after its last newline.
func (w *Writer) repair() error {
	fi, err := w.file.Stat()
	if err != nil {
		return err
	}
	end, err := lineEnd(w.file, fi.Size())
	if err != nil {
		return err
	}
	w.size = end
	if end == fi.Size() {
		return nil
	}
	return w.file.Truncate(end)
}

// Write appends output of the named stream. Complete lines are in the file when it returns, and a partial line within
// partialDelay.
func (w *Writer) Write(name string, p []byte, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.closed {
		return
	}

	s := w.stream(name)
	for len(p) > 0 {
		if len(s.held) == 0 {
			s.since = now
		}
		line, rest := cut(p, MaxLine-len(s.held))
		s.held = append(s.held, line...)
		p = rest
		if s.held[len(s.held)-1] == '\n' {
			w.flush(s, len(s.held))
		} else if len(s.held) >= MaxLine {
			w.flush(s, runeEnd(s.held))
		}
	}

	if len(s.held) > 0 {
		s.timer.Reset(partialDelay)
	} else {
		s.timer.Stop()
	}
	w.commit()
}

func (w *Writer) stream(name string) *stream {
	s := w.streams[name]
	if s == nil {
		s = &stream{name: name}
		// The duration does not matter: the timer stays stopped until Write resets it.
		s.timer = time.AfterFunc(time.Hour, func() { w.flushHeld(s) })
		s.timer.Stop()
		w.streams[name] = s
	}
	return s
}

// cut splits p after its first newline, at most n bytes in.
func cut(p []byte, n int) (line, rest []byte) {
	if len(p) < n {
		n = len(p)
	}
	if i := bytes.IndexByte(p[:n], '\n'); i >= 0 {
		n = i + 1
	}
	return p[:n], p[n:]
}

// runeEnd returns the length of b without a trailing incomplete UTF-8 sequence.
func runeEnd(b []byte) int {
	for i := len(b) - 1; i >= 0 && i > len(b)-utf8.UTFMax; i-- {
		if utf8.RuneStart(b[i]) {
			if !utf8.FullRune(b[i:]) {
				return i
			}
			break
		}
	}
	return len(b)
}

// flush encodes the first n held bytes of a stream.
func (w *Writer) flush(s *stream, n int) {
	if n == 0 {
		return
	}
	w.append(Entry{Time: s.since, Stream: s.name, Line: s.held[:n], Attrs: w.attrs})
	s.held = s.held[:copy(s.held, s.held[n:])]
}

// flushHeld writes a partial line after partialDelay.
func (w *Writer) flushHeld(s *stream) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return
	}
	// A read may split a character; hold its first bytes back.
	w.flush(s, runeEnd(s.held))
	w.commit()
}

// append encodes an entry into buf, so that a burst of short lines takes one system call.
func (w *Writer) append(e Entry) {
	lost := w.forward(e)
	if w.file == nil {
		return
	}

	w.note(e.Time)
	if lost != nil {
		text := fmt.Appendf(nil, "minictl: from here on the log is kept on this host only: %v\n", lost)
		w.buf = appendEntry(w.buf, Entry{Time: e.Time, Stream: Stderr, Line: text})
	}

	start := len(w.buf)
	w.buf = appendEntry(w.buf, e)
	// If this entry exceeds the file's limit, write the earlier entries now, so that the rotation comes after them.
	if limit := w.limits.MaxSize; limit > 0 && start > 0 && w.size+int64(len(w.buf)) > limit {
		last := slices.Clone(w.buf[start:]) // it is the first in the next file
		w.buf = w.buf[:start]
		w.commit()
		w.note(e.Time)
		w.buf = append(w.buf, last...)
	}

	if len(w.buf) >= 4*MaxLine { // bounds the buffer's memory during a burst
		w.commit()
	}
}

// forward sends an entry to the sink. Of consecutive failures it returns only the first.
func (w *Writer) forward(e Entry) error {
	if w.sink == nil {
		return nil
	}
	err := w.sink.Send(e.Time, e.Stream == Stderr, e.Partial(), e.Line)
	first := err != nil && !w.sinkDown
	w.sinkDown = err != nil
	if !first {
		return nil
	}
	return err
}

// note starts an empty buffer with an entry that reports the number of dropped entries, if any.
func (w *Writer) note(at time.Time) {
	if w.dropped == 0 || len(w.buf) > 0 {
		return
	}
	text := fmt.Sprintf("minictl: %d log entries lost: %v\n", w.dropped, w.cause)
	w.buf = appendEntry(w.buf, Entry{Time: at, Stream: Stderr, Line: []byte(text)})
	w.noted = true
}

// commit writes the encoded entries, or as many of them as there is room for.
func (w *Writer) commit() {
	if len(w.buf) == 0 {
		return
	}
	defer func() { w.buf, w.noted = w.buf[:0], false }()

	if end, err := w.file.Seek(0, io.SeekEnd); err == nil {
		w.size = min(w.size, end) // somebody may have truncated it
		w.indexed = min(w.indexed, end)
	}
	if limit := w.limits.MaxSize; limit > 0 && w.size > 0 && w.size+int64(len(w.buf)) > limit {
		if err := w.rotate(); err != nil {
			w.drop(0, err)
			return
		}
	}
	// A large log without rotation must not fill the disk. stop drops the entries, and says so once in the log.
	if err := w.mayGrow(); err != nil {
		w.stop(err)
		return
	}

	n, err := w.file.Write(w.buf)
	whole := n
	if err != nil { // a partial entry would corrupt the next one
		whole = bytes.LastIndexByte(w.buf[:n], '\n') + 1
		if whole < n {
			_ = w.file.Truncate(w.size + int64(whole))
		}
	}

	w.size += int64(whole)
	if whole > 0 {
		w.dropped, w.noted = 0, false
	}
	if err != nil {
		w.drop(whole, err)
	}
	if w.size >= w.indexed+blockSize {
		w.index()
	}
}

// index adds one block to the index. A large file that has none thus gets it bit by bit, without holding up the container.
func (w *Writer) index() {
	end, err := extendIndex(indexPath(w.dir, 0), w.file)
	if err != nil || end == w.indexed { // try again after another block
		end = w.size
	}
	w.indexed = end
}

// drop counts the entries in buf[from:] as lost.
func (w *Writer) drop(from int, err error) {
	w.dropped += bytes.Count(w.buf[from:], []byte{'\n'})
	if w.noted { // the notice is not one of the container's entries
		w.dropped--
	}
	var pe *os.PathError
	if errors.As(err, &pe) {
		err = pe.Err
	}
	w.cause = err
}

// lose counts entries that a Queue dropped.
func (w *Writer) lose(n int, cause error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropped += n
	w.cause = cause
}

// rotate moves json.log to json.log.1 and so on. A reader keeps its open file,
// which is complete by then.
func (w *Writer) rotate() error {
	w.compressing.Wait()
	if w.indexed > 0 {
		w.index()
	}
	if err := w.shift(); err != nil {
		return err
	}
	old := w.file
	if err := w.open(os.O_APPEND); err != nil {
		return err
	}
	if w.limits.Compress && w.limits.MaxFiles > 1 {
		w.compressing.Go(func() {
			_ = compress(filepath.Join(w.dir, numbered(1))) // on failure the plain file stays
		})
	}
	return old.Close()
}

// shift renumbers the files and removes the oldest. Both the plain and the compressed file leave a number before the
// next file takes it. Otherwise, after a crash, removeLeftovers could mistake a plain file for the original of an older
// compressed file, and delete it.
func (w *Writer) shift() error {
	last := max(w.limits.MaxFiles-1, 0)
	for i := last; i >= 0; i-- {
		next := w.paths(i + 1)
		for kind, path := range w.paths(i) {
			var err error
			if i == last {
				err = os.Remove(path) // readers recognise a new file by its identity, so the old one is not reused
			} else {
				err = os.Rename(path, next[kind])
			}
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// paths returns the i-th file, its compressed form and its index.
func (w *Writer) paths(i int) []string {
	path := filepath.Join(w.dir, numbered(i))
	return []string{path, path + gzSuffix, indexPath(w.dir, i)}
}

// Path returns the current file of the log in dir.
func Path(dir string) string { return filepath.Join(dir, fileName) }

// numbered is the name of the i-th file, 0 being the current one.
func numbered(i int) string {
	if i == 0 {
		return fileName
	}
	return fmt.Sprintf("%s.%d", fileName, i)
}

// Close writes the partial lines and closes the sink and the file.
func (w *Writer) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.closed {
		return nil
	}

	w.closed = true
	for _, s := range w.streams {
		s.timer.Stop()
		w.flush(s, len(s.held))
	}

	var errs []error
	if w.sink != nil {
		errs = append(errs, w.sink.Close())
	}
	if w.file == nil {
		return errors.Join(errs...)
	}

	w.commit()
	w.note(time.Now()) // no later entry will carry the notice
	w.commit()
	w.compressing.Wait()
	return errors.Join(append(errs, w.file.Close())...)
}
