package shim

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/minictl/minictl/runtime/logs"
	"github.com/minictl/minictl/runtime/logs/journald"
	"github.com/minictl/minictl/runtime/logs/syslog"
	"github.com/minictl/minictl/runtime/shim/wire"
)

// stdio manages one container's standard streams: the FIFOs to the runc task service, the log, and the socket with its
// attached clients.
type stdio struct {
	opts     wire.Stdio
	bundle   string
	listener *net.UnixListener
	log      logWriter // nil: none
	hub      *hub      // broadcasts the output to the attached clients
	fds      *fdStore  // descriptors that the daemon has stored here, to outlive its restart
	input    *input    // nil: no stdin

	out  []output
	keep []*os.File // hold the FIFOs open until the task service has opened them

	output    sync.WaitGroup // the goroutines that run pump
	accepting sync.WaitGroup
	moved     atomic.Int64 // number of chunks copied, by which drain detects progress
	logging   atomic.Int64 // number of writes to the log that are under way
}

// logWriter keeps output: a logs.Writer or a logs.Queue.
type logWriter interface {
	Write(stream string, p []byte, now time.Time)
	Close() error
}

func openLog(o logs.Config) (logWriter, error) {
	if o.Compress { // on the shim's only thread, gzip would hold up the container's output
		runtime.GOMAXPROCS(2)
	}

	limits := logs.Limits{MaxSize: o.MaxSize, MaxFiles: o.MaxFiles, Compress: o.Compress}
	to, err := openSink(o.Forward)
	if err != nil {
		return nil, fmt.Errorf("failed to initialize logging driver: %w", err)
	}

	var w *logs.Writer
	if to == nil {
		w, err = logs.NewWriter(o.Dir, limits, o.Attrs)
	} else {
		w, err = logs.NewForwarder(o.Dir, limits, o.Attrs, to)
	}
	if err != nil {
		return nil, err
	}

	if o.Buffer > 0 {
		return logs.NewQueue(w, o.Buffer), nil
	}
	return w, nil
}

// openSink connects to the external log destination. It returns nil if there is none.
func openSink(o map[string]string) (logs.Sink, error) {
	switch o["driver"] {
	case "":
		return nil, nil
	case "journald":
		fields := maps.Clone(o)
		delete(fields, "driver")
		return journald.Open(fields)
	case "syslog":
		c, err := syslog.Parse(o)
		if err != nil {
			return nil, err
		}
		return syslog.Dial(c, o["tag"])
	}
	return nil, fmt.Errorf("this shim knows no log driver %s", o["driver"])
}

// Output ends when the last process closes the pipes, which with --pid=host may be never. So drain stops after two idle
// periods of drainIdle, or after drainRounds periods in total.
const (
	drainIdle   = time.Second
	drainRounds = 10
)

// output is the read end of one stream's FIFO.
type output struct {
	name string
	file *os.File
}

// openStdio makes FIFOs, log and socket. closeStdin is called when the input has
// to end.
func openStdio(bundle string, o wire.Stdio, closeStdin func()) (_ *stdio, err error) {
	s := &stdio{opts: o, bundle: bundle, hub: newHub(o.TTY), fds: newFDStore()}
	defer func() {
		if err != nil {
			s.close()
		}
	}()

	if o.Log.Dir != "" || o.Log.Forward != nil {
		if s.log, err = openLog(o.Log); err != nil {
			return nil, err
		}
	}

	names := []string{logs.Stdout, logs.Stderr}
	if o.TTY {
		names = names[:1] // a terminal has only one output stream
	}

	for _, name := range names {
		rd, wr, err := openFIFO(filepath.Join(bundle, name))
		if err != nil {
			return nil, err
		}
		s.out = append(s.out, output{name, rd})
		s.keep = append(s.keep, wr)
	}

	if o.Stdin {
		path := filepath.Join(bundle, "stdin")
		if err := makeFIFO(path); err != nil {
			return nil, err
		}
		s.input = &input{path: path, end: closeStdin}
	}
	return s, s.listen()
}

// openFIFO creates a FIFO and opens both ends without blocking.
func openFIFO(path string) (rd, wr *os.File, err error) {
	if err := makeFIFO(path); err != nil {
		return nil, nil, err
	}
	if rd, err = os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0); err != nil {
		return nil, nil, err
	}
	if wr, err = os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0); err != nil {
		rd.Close()
		return nil, nil, err
	}
	return rd, wr, nil
}

func makeFIFO(path string) error {
	if err := syscall.Mkfifo(path, 0o600); err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("make fifo %s: %w", path, err)
	}
	return nil
}

func (s *stdio) listen() error {
	// A shim that was killed leaves its socket behind.
	if err := os.Remove(s.opts.Socket); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: s.opts.Socket, Net: "unix"})
	if err != nil {
		return err
	}
	s.listener = l
	return os.Chmod(s.opts.Socket, 0o600)
}

// paths returns the FIFO paths for the task service.
func (s *stdio) paths() (stdin, stdout, stderr string) {
	if s.opts.Stdin {
		stdin = filepath.Join(s.bundle, "stdin")
	}
	if !s.opts.TTY {
		stderr = filepath.Join(s.bundle, logs.Stderr)
	}
	return stdin, filepath.Join(s.bundle, logs.Stdout), stderr
}

// start reads the output and answers the socket.
func (s *stdio) start() {
	for _, o := range s.out {
		s.output.Go(func() { s.pump(o) })
	}
	s.accepting.Go(s.accept)
	go func() {
		s.output.Wait()
		s.hub.end()
	}()
}

// opened closes our write ends once the task service has its own, so that readers see EOF when it closes them.
func (s *stdio) opened() {
	for _, f := range s.keep {
		f.Close()
	}
	s.keep = nil
}

// pump moves one stream into the log and to the clients, in this order: a client
// that stalls holds the container up, as docker's does, but loses no log line.
func (s *stdio) pump(o output) {
	defer o.file.Close()
	buf := make([]byte, frameHeader+16<<10) // hub.send writes docker's stream header into the first bytes
	for {
		n, err := o.file.Read(buf[frameHeader:])
		if n > 0 {
			if s.log != nil {
				s.logging.Add(1)
				s.log.Write(o.name, buf[frameHeader:frameHeader+n], time.Now())
				s.logging.Add(-1)
			}
			s.hub.send(o.name, buf[:frameHeader+n])
			s.moved.Add(1)
		}
		if err != nil {
			return // io.EOF, or closed by us
		}
	}
}

// drain waits for the output streams to end, as long as they make progress. Each client's socket buffers up to room
// bytes. If the streams still stall, drain first drops the clients, because the log matters more.
func (s *stdio) drain(room int) {
	s.hub.setSendBuffers(room)

	done := make(chan struct{})
	go func() { s.output.Wait(); close(done) }()
	tick := time.NewTicker(drainIdle)
	defer tick.Stop()

	idle := 0
	for moved, round := s.moved.Load(), 0; round < drainRounds && idle < 2; round++ {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		now := s.moved.Load()
		if now != moved || s.logging.Load() > 0 { // a slow disk does not mean that the output has ended
			idle = 0
		} else {
			idle++
		}
		// Drop the clients only if a send is blocked. On a busy host, the output may just be late.
		if idle == 1 && s.hub.sends.Load() > 0 {
			s.hub.unblock()
		}
		moved = now
	}
}

// close releases all resources.
func (s *stdio) close() {
	s.opened()
	s.hub.unblock()
	for _, o := range s.out {
		o.file.Close()
	}
	s.output.Wait()
	if s.log != nil {
		s.log.Close()
	}

	if s.input != nil {
		s.input.shut()
	}
	if s.listener != nil {
		s.listener.Close() // removes the socket's file, too
	}
	s.accepting.Wait()
	s.hub.end()
	s.fds.close()
}
