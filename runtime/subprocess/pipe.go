package subprocess

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// pipe carries a command's stdout or stderr to a writer.
type pipe struct {
	readEnd  *os.File
	writeEnd *os.File
	copied   chan error // receives the result of the copy
}

// pipeTo creates a pipe and starts to copy it to w.
func pipeTo(w io.Writer) (*pipe, error) {
	readEnd, writeEnd, err := os.Pipe()
	if err != nil {
		return nil, err
	}

	p := &pipe{readEnd: readEnd, writeEnd: writeEnd, copied: make(chan error, 1)}
	go func() {
		_, err := io.Copy(w, &drainingReader{file: readEnd})
		readEnd.Close() // if w has failed, the command gets EPIPE instead of blocking
		p.copied <- err
	}()
	return p, nil
}

// drainingReader reads a pipe. After the pipe's read deadline, it returns the bytes that are still buffered, then EOF.
type drainingReader struct {
	file *os.File
	rest io.Reader // set once the deadline has passed
}

func (r *drainingReader) Read(b []byte) (int, error) {
	if r.rest != nil {
		return r.rest.Read(b)
	}
	n, err := r.file.Read(b)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}

	if err := r.file.SetReadDeadline(time.Time{}); err != nil {
		return 0, err
	}
	// Count the bytes once, since a descendant may never stop writing. Reading no more than these cannot block.
	// TIOCINQ is Go's name for FIONREAD.
	buffered, err := unix.IoctlGetUint32(int(r.file.Fd()), unix.TIOCINQ)
	if err != nil {
		return 0, fmt.Errorf("count the unread output: %w", err)
	}
	r.rest = io.LimitReader(r.file, int64(buffered))
	return r.rest.Read(b)
}
