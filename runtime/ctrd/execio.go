package ctrd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/containerd/containerd/v2/pkg/cio"
	"golang.org/x/sys/unix"
)

// lingerTime is how long the output of an exited exec may be idle before it is closed: children can hold it open
// forever. The value is dockerd's. On a busy machine the shim needs part of it to flush the last output.
const lingerTime = 2 * time.Second

// stdinTimeout bounds the wait for the shim to open its end of the input.
const stdinTimeout = 5 * time.Second

// fifoSize is the capacity of an exec's FIFOs, in bytes. With the kernel's 64 KiB, the processes along a large stream would
// take turns four times as often.
const fifoSize = 256 << 10

// enlarge raises a FIFO's capacity to fifoSize, if the kernel allows it.
func enlarge(fifo *os.File) {
	if raw, err := fifo.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, fifoSize) })
	}
}

// execStdio moves an exec's streams between FIFOs and its Stream.
type execStdio struct {
	dir     string
	opts    ExecOptions
	cfg     cio.Config
	stdin   *os.File      // nil: none, or before ready
	ready   chan struct{} // closed when stdin can be written, or never will be
	out     []execOutput
	keep    []*os.File     // hold the FIFOs open until the shim has its own ends
	pumps   sync.WaitGroup // the goroutines that copy each output FIFO to w
	r       *io.PipeReader // the merged output, which the Stream reads
	w       *io.PipeWriter
	reads   atomic.Int64  // number of FIFO reads that returned data
	writing atomic.Int32  // number of pumps that wait for the stream's reader
	ended   chan struct{} // closed when all pumps have returned
	once    sync.Once
}

// execOutput is one output stream, with docker's stream number and whether the client asked for it.
type execOutput struct {
	file   *os.File
	number byte
	wanted bool
}

// Read implements io.Reader. Past the deadline it still returns what the FIFO holds: on a busy machine, output that
// looks idle may only be unread.
func (o execOutput) Read(p []byte) (int, error) {
	n, err := o.file.Read(p)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}

	if raw, rawErr := o.file.SyscallConn(); rawErr == nil {
		_ = raw.Control(func(fd uintptr) { n, _ = syscall.Read(int(fd), p) })
	}
	if n > 0 {
		return n, nil
	}
	return 0, err
}

func newExecStdio(parent string, o ExecOptions) (_ *execStdio, err error) {
	s := &execStdio{opts: o, cfg: cio.Config{Terminal: o.TTY}, ended: make(chan struct{}), ready: make(chan struct{})}
	s.r, s.w = io.Pipe()
	if !o.TTY && !o.Stdin && !o.Stdout && !o.Stderr {
		// Detached. Given no path, the shim would open /dev/null read-only and the process's writes would fail.
		s.cfg.Stdout, s.cfg.Stderr = os.DevNull, os.DevNull
		return s, nil
	}

	if s.dir, err = execStdioDir(parent); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.close()
		}
	}()

	// The shim needs both stdout and stderr, so an unwanted stream is read and discarded.
	if s.cfg.Stdout, err = s.output("stdout", 1, o.Stdout); err != nil {
		return nil, err
	}

	if !o.TTY {
		if s.cfg.Stderr, err = s.output("stderr", 2, o.Stderr); err != nil {
			return nil, err
		}
	}

	if o.Stdin {
		s.cfg.Stdin = filepath.Join(s.dir, "stdin")
		if err := syscall.Mkfifo(s.cfg.Stdin, 0o600); err != nil {
			return nil, fmt.Errorf("make fifo %s: %w", s.cfg.Stdin, err)
		}
	}
	return s, nil
}

// output creates the FIFO of one output stream, and returns its path.
func (s *execStdio) output(name string, number byte, wanted bool) (string, error) {
	path, rd, wr, err := makeFIFO(s.dir, name)
	if err != nil {
		return "", err
	}
	enlarge(rd)
	s.out = append(s.out, execOutput{rd, number, wanted})
	s.keep = append(s.keep, wr)
	return path, nil
}

func (s *execStdio) config() cio.Config { return s.cfg }

// start runs a pump for each output, and ends the merged output after the last pump has returned.
func (s *execStdio) start() {
	for _, o := range s.out {
		s.pumps.Go(func() { s.pump(o) })
	}
	go func() {
		s.pumps.Wait()
		s.w.Close()
		close(s.ended)
	}()
}

// pump reads one stream to its end. When the stream's reader has closed, the rest
// is dropped, so that the process is not held up.
func (s *execStdio) pump(o execOutput) {
	// Docker's frame header: the stream number, three zeros, and the payload's length.
	const header, lengthAt = 8, 4
	defer o.file.Close()

	buf := make([]byte, header+32<<10)
	for n := 0; ; {
		if n == len(buf)-header && n < fifoSize { // a bulk of output, which takes fewer calls in large pieces
			buf = make([]byte, header+fifoSize)
		}

		var err error
		n, err = o.Read(buf[header:])
		if n > 0 {
			s.reads.Add(1)
			if o.wanted {
				chunk := buf[header : header+n]
				if !s.opts.TTY {
					buf[0] = o.number
					binary.BigEndian.PutUint32(buf[lengthAt:], uint32(n))
					chunk = buf[:header+n]
				}
				s.writing.Add(1)
				if _, werr := s.w.Write(chunk); werr != nil {
					o.wanted = false
				}
				s.writing.Add(-1)
			}
		}
		if err != nil {
			return
		}
	}
}

// opened is called when the shim has opened its ends of the output. It closes our write ends, so that the pumps see EOF
// when the shim closes its own.
func (s *execStdio) opened() {
	for _, f := range s.keep {
		f.Close()
	}
	s.keep = nil
}

// openStdin opens the write end of the input. The shim opens its read end in the
// background, and a FIFO without a reader refuses to be opened for writing: bytes
// written before would be lost, and the process never see an end.
func (s *execStdio) openStdin() error {
	defer close(s.ready)
	if s.cfg.Stdin == "" {
		return nil
	}

	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()

	for end := time.Now().Add(stdinTimeout); ; <-tick.C {
		f, err := os.OpenFile(s.cfg.Stdin, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		if err == nil {
			enlarge(f)
			s.stdin = f
			return nil
		}
		if !errors.Is(err, syscall.ENXIO) || time.Now().After(end) {
			return fmt.Errorf("open stdin: %w", err)
		}
	}
}

// Before idle output is closed, the shim is pinged shimPings times with a pause after each reply. The replies prove
// that the shim got CPU time, and so had the chance to flush its output.
const (
	shimPings = 20
	pingPause = 5 * time.Millisecond
)

// drain waits for the end of the output after the process has exited. That is EOF on the FIFOs, or silence while the
// reader keeps up and the shim responds to ping. When ctx ends, the process may still run and never fall silent, so drain
// cuts the output off.
func (s *execStdio) drain(ctx context.Context, ping func() error) {
	stop := context.AfterFunc(ctx, s.close)
	defer stop()

	tick := time.NewTicker(lingerTime)
	defer tick.Stop()

	for reads := s.reads.Load(); ; {
		select {
		case <-s.ended:
			return
		case <-tick.C:
		}

		for pings := 0; pings < shimPings && s.idleSince(reads); pings++ {
			if err := ping(); err != nil {
				break // the shim is gone
			}
			select {
			case <-s.ended:
				return
			case <-time.After(pingPause):
			}
		}

		if s.idleSince(reads) {
			s.stopWaiting()
			<-s.ended
			s.close()
			return
		}
		reads = s.reads.Load()
	}
}

// stopWaiting makes each pump end as soon as its FIFO is empty.
func (s *execStdio) stopWaiting() {
	for _, o := range s.out {
		_ = o.file.SetReadDeadline(time.Now())
	}
}

// idleSince reports whether s.reads still has the given value, and no pump is blocked on the stream's reader.
func (s *execStdio) idleSince(reads int64) bool {
	return s.reads.Load() == reads && s.writing.Load() == 0
}

// closeStdin closes the write end of stdin. Call it only after ready is closed.
func (s *execStdio) closeStdin() {
	if s.stdin != nil {
		s.stdin.Close()
	}
}

// close ends everything that is still open.
func (s *execStdio) close() {
	s.once.Do(func() {
		s.opened()
		s.closeStdin()
		for _, o := range s.out {
			o.file.Close()
		}
		s.w.Close()
		s.removeFIFOs()
	})
}

func (s *execStdio) removeFIFOs() {
	if s.dir != "" {
		_ = os.RemoveAll(s.dir)
	}
}

// execStream is the Stream of an exec.
type execStream struct {
	s          *execStdio
	closeStdin func() // makes the shim close its own write end of stdin
}

// Read implements io.Reader.
func (e *execStream) Read(p []byte) (int, error) { return e.s.r.Read(p) }

// Write implements io.Writer: the process's stdin. Before Start it waits.
func (e *execStream) Write(p []byte) (int, error) {
	if e.s.cfg.Stdin == "" {
		return len(p), nil // as in docker, an exec without stdin discards input
	}
	<-e.s.ready
	if e.s.stdin == nil {
		return 0, os.ErrClosed
	}
	return e.s.stdin.Write(p)
}

// CloseWrite ends the process's input; a terminal's stays open, as with docker.
func (e *execStream) CloseWrite() error {
	if e.s.cfg.Stdin == "" || e.s.opts.TTY {
		return nil
	}
	<-e.s.ready
	e.s.closeStdin()
	e.closeStdin()
	return nil
}

// Close implements io.Closer. The process runs on, its output is dropped.
func (e *execStream) Close() error {
	err := e.s.r.Close()
	select {
	case <-e.s.ready:
		_ = e.CloseWrite()
	default: // never started
	}
	return err
}
