package logs

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	buffer = 32 << 10
	// maxLine bounds a line with its timestamp and details. The log itself splits lines at 16 KiB.
	maxLine = 1 << 20
	// stampLayout is that of a line's timestamp: RFC 3339 with nanoseconds, in UTC. Such times sort as texts.
	stampLayout = "2006-01-02T15:04:05.000000000Z"
	stamp       = len(stampLayout)
	// headBytes is the size of a frame header: the stream (1 stdout, 2 stderr, 3 daemon error), three zeros, the
	// length.
	headBytes = 8
	fault     = 3
)

// source reads one task's framed, timestamped lines.
type source struct {
	io.ReadCloser
	in     *bufio.Reader
	task   *object.Task
	origin *api.LogLine // says whose the lines are, once the first has been labelled

	last string // timestamp of line
	kind byte
	line []byte // without the timestamp
}

// next reads a line. It returns io.EOF after the last.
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

func formatStamp(t time.Time) string { return t.UTC().Format(stampLayout) }

// after returns the Since value that resumes just after the given timestamp.
func after(last string) string {
	t, err := time.Parse(time.RFC3339Nano, last)
	if err != nil {
		return last
	}
	return t.Add(1).Format(time.RFC3339Nano)
}

// clientWriter serializes the lines of all sources to the client.
type clientWriter struct {
	raw, stamps bool
	failed      func() // called when a write fails
	// labelled renders the lines of a stack, which say whose they are. Such a client learns at once of missing logs.
	labelled func(*source) []byte

	mu sync.Mutex
	w  io.Writer
}

// Write implements io.Writer: each call has whole lines.
func (c *clientWriter) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, err := c.w.Write(b)
	if err != nil {
		c.failed()
	}
	return n, err
}

// format renders a source's current line for the client.
func (c *clientWriter) format(s *source) []byte {
	if c.labelled != nil {
		return c.labelled(s)
	}

	line := s.line
	if c.stamps {
		line = append([]byte(s.last+" "), line...)
	}
	return c.frame(s.kind, line)
}

func (c *clientWriter) frame(kind byte, line []byte) []byte {
	if c.raw {
		return line
	}
	head := [headBytes]byte{kind}
	binary.BigEndian.PutUint32(head[4:], uint32(len(line)))
	return append(head[:], line...)
}

// follow copies a source's lines as they arrive, batching those that are already buffered.
func (c *clientWriter) follow(s *source) error {
	var lines []byte
	for {
		err := s.next()
		if err == nil {
			lines = append(lines, c.format(s)...)
		}
		if err == nil && s.in.Buffered() > 0 && len(lines) < buffer {
			continue
		}

		if len(lines) > 0 {
			if _, gone := c.Write(lines); gone != nil {
				return gone
			}
		}

		lines = lines[:0]
		if err != nil {
			return err
		}
	}
}

// fault writes a message on the daemon's error stream.
func (c *clientWriter) fault(text string) error {
	_, err := c.Write(c.frame(fault, []byte(text)))
	return err
}
