package logs

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	buffer = 32 << 10
	// maxLine bounds a line with its time and details: logs' own pieces have 16 KiB.
	maxLine = 1 << 20
	// stamp is how long the time before each line is, its space left out: RFC 3339 with nine digits, in UTC.
	stamp = len("2006-01-02T15:04:05.000000000Z")
	// headBytes are before each line: whose it is (1 stdout, 2 stderr, 3 the daemon's own word), three zeros, its length.
	headBytes = 8
	fault     = 3
)

// source is one task's lines, as its host frames them, each with its time.
type source struct {
	io.ReadCloser
	in   *bufio.Reader
	task *object.Task

	last string // the time of line
	kind byte
	line []byte // without time
}

// next reads a line, or the error that the lines ended with; io.EOF if all came.
func (s *source) next() error {
	var head [headBytes]byte
	if _, err := io.ReadFull(s.in, head[:]); err != nil {
		return err
	}
	n := int(binary.BigEndian.Uint32(head[4:]))
	if n <= stamp || n > maxLine {
		return fmt.Errorf("read log line: %d bytes: %w", n, errdefs.ErrDataLoss)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(s.in, b); err != nil {
		return err
	}
	s.kind, s.last, s.line = head[0], string(b[:stamp]), b[stamp+1:]
	return nil
}

// after is the moment after a line's time, as an option of logs has it.
func after(last string) string {
	t, err := time.Parse(time.RFC3339Nano, last)
	if err != nil {
		return last
	}
	return t.Add(1).Format(time.RFC3339Nano)
}

// joined is what the client reads.
type joined struct {
	raw, stamps bool
	failed      func() // told once nobody reads

	mu sync.Mutex
	w  io.Writer
}

// Write implements io.Writer: each call has whole lines.
func (j *joined) Write(b []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	n, err := j.w.Write(b)
	if err != nil {
		j.failed()
	}
	return n, err
}

// form gives a source's line as the client wants it.
func (j *joined) form(s *source) []byte {
	line := s.line
	if j.stamps {
		line = append([]byte(s.last+" "), line...)
	}
	return j.frame(s.kind, line)
}

func (j *joined) frame(kind byte, line []byte) []byte {
	if j.raw {
		return line
	}
	head := [headBytes]byte{kind}
	binary.BigEndian.PutUint32(head[4:], uint32(len(line)))
	return append(head[:], line...)
}

// follow passes lines on as they come, those together that have come together.
func (j *joined) follow(s *source) error {
	var lines []byte
	for {
		err := s.next()
		if err == nil {
			lines = append(lines, j.form(s)...)
		}
		if err == nil && s.in.Buffered() > 0 && len(lines) < buffer {
			continue
		}

		if len(lines) > 0 {
			if _, gone := j.Write(lines); gone != nil {
				return gone
			}
		}

		lines = lines[:0]
		if err != nil {
			return err
		}
	}
}

// fault says something that no container has written.
func (j *joined) fault(text string) error {
	_, err := j.Write(j.frame(fault, []byte(text)))
	return err
}
