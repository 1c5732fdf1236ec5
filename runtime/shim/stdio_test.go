package shim

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/logs"
	"github.com/minictl/minictl/runtime/shim/wire"
	"github.com/minictl/minictl/testing/need"
)

// fixture is a stdio whose container is the test.
type fixture struct {
	*stdio
	outw, errw *os.File
	ended      chan struct{} // closeStdin was called
}

func newFixture(t *testing.T, o wire.Stdio) *fixture {
	t.Helper()
	dir, err := os.MkdirTemp("", "st") // short: the socket is in it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })

	o.Socket = filepath.Join(dir, "s.sock")
	o.Log.Dir = filepath.Join(dir, "log")
	f := &fixture{ended: make(chan struct{})}
	if f.stdio, err = openStdio(dir, o, func() { close(f.ended) }); err != nil {
		t.Fatal(err)
	}

	f.start()
	t.Cleanup(f.close)

	open := func(name string) *os.File {
		w, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.Close() })
		return w
	}
	f.outw = open(logs.Stdout)
	if !o.TTY {
		f.errw = open(logs.Stderr)
	}

	f.opened()
	return f
}

func (f *fixture) attach(t *testing.T, in, out, errs bool) *wire.Conn {
	t.Helper()
	c, err := wire.Attach(t.Context(), f.opts.Socket, in, out, errs)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return c
}

// clients waits until n are attached: the reply to an attach comes before.
func (f *fixture) clients(t *testing.T, n int) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); ; <-tick.C {
		f.hub.mu.Lock()
		have := len(f.hub.clients)
		f.hub.mu.Unlock()
		if have == n {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%d clients, want %d", have, n)
		}
	}
}

func TestClients(t *testing.T) {
	f := newFixture(t, wire.Stdio{})
	both, onlyErr := f.attach(t, false, true, true), f.attach(t, false, false, true)
	fmt.Fprint(f.outw, "out")
	want := "\x01\x00\x00\x00\x00\x00\x00\x03out"
	buf := make([]byte, len(want))
	if _, err := io.ReadFull(both, buf); err != nil || string(buf) != want {
		t.Errorf("%q, %v", buf, err)
	}

	fmt.Fprint(f.errw, "e\n")
	f.outw.Close()
	f.errw.Close()
	want = "\x02\x00\x00\x00\x00\x00\x00\x02e\n"
	for name, c := range map[string]*wire.Conn{"both": both, "stderr": onlyErr} {
		if b, err := io.ReadAll(c); err != nil || string(b) != want {
			t.Errorf("%s: %q, %v", name, b, err)
		}
	}

	// A client that comes after the end gets the end.
	if b, err := io.ReadAll(f.attach(t, false, true, true)); err != nil || len(b) > 0 {
		t.Errorf("late client: %q, %v", b, err)
	}
}

func TestTerminalIsRaw(t *testing.T) {
	f := newFixture(t, wire.Stdio{TTY: true})
	c := f.attach(t, false, true, true)
	fmt.Fprint(f.outw, "raw\r\n")
	f.outw.Close()
	if b, err := io.ReadAll(c); err != nil || string(b) != "raw\r\n" {
		t.Errorf("%q, %v", b, err)
	}
}

// TestGoneClients: closed connections do not pile up while nothing is written.
func TestGoneClients(t *testing.T) {
	f := newFixture(t, wire.Stdio{})
	half := f.attach(t, false, true, false)
	f.clients(t, 1)
	if err := half.CloseWrite(); err != nil {
		t.Fatal(err)
	}

	for range 5 {
		f.attach(t, false, true, false).Close()
	}

	last := f.attach(t, false, true, false)
	f.clients(t, 2) // the half-closed one still reads
	fmt.Fprint(f.outw, "x")
	for name, c := range map[string]*wire.Conn{"half closed": half, "last": last} {
		if _, err := io.ReadFull(c, make([]byte, 9)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestStalledClient: a client that never reads holds the container up, and Delete
// lets go of it without losing a log line.
func TestStalledClient(t *testing.T) {
	f := newFixture(t, wire.Stdio{})
	f.attach(t, false, true, true)
	f.clients(t, 1)
	const lines = 50000 // more than pipe and socket hold
	wrote := make(chan struct{})
	go func() {
		defer close(wrote)
		for i := range lines {
			fmt.Fprintf(f.outw, "line %d, and some more to fill the buffers\n", i)
		}
		f.outw.Close()
		f.errw.Close()
	}()

	select {
	case <-wrote:
		t.Fatal("nothing stalled")
	case <-time.After(100 * time.Millisecond):
	}

	f.drain(0)
	f.close()
	n := 0
	var line string
	for e, err := range logs.Read(t.Context(), f.opts.Log.Dir, logs.Options{Tail: -1}) {
		if err != nil {
			t.Fatal(err)
		}
		if line += string(e.Line); e.Partial() {
			continue // the stall came in the middle of a line
		}
		if line != fmt.Sprintf("line %d, and some more to fill the buffers\n", n) {
			t.Fatalf("line %d: %q", n, line)
		}
		line = ""
		n++
	}

	if n != lines {
		t.Errorf("%d lines in the log", n)
	}
}

// TestLateReader: a client that reads only after the container and its shim have ended gets all output.
func TestLateReader(t *testing.T) {
	need.Root(t)
	f := newFixture(t, wire.Stdio{TTY: true})
	c := f.attach(t, false, true, true)
	f.clients(t, 1)

	want := bytes.Repeat([]byte(strings.Repeat("x", 1023)+"\n"), 512) // more than a socket holds
	if _, err := unix.FcntlInt(f.outw.Fd(), unix.F_SETPIPE_SZ, len(want)); err != nil {
		t.Fatal(err)
	}
	if _, err := f.outw.Write(want); err != nil {
		t.Fatal(err)
	}
	f.outw.Close()
	f.drain(lastOutput)
	f.close()

	if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d of %d bytes: %v", len(got), len(want), err)
	}
}

func TestLateOutputReachesClients(t *testing.T) {
	t.Parallel()
	f := newFixture(t, wire.Stdio{TTY: true})
	c := f.attach(t, false, true, true)
	f.drain(lastOutput) // it finds the stream idle

	fmt.Fprint(f.outw, "late")
	f.outw.Close()
	if got, err := io.ReadAll(c); err != nil || string(got) != "late" {
		t.Errorf("%q, %v", got, err)
	}
}

// slowLog is a log on a disk that stalls.
type slowLog struct{ written atomic.Int64 }

func (l *slowLog) Write(_ string, p []byte, _ time.Time) {
	<-time.After(3 * drainIdle)
	l.written.Add(int64(len(p)))
}

func (l *slowLog) Close() error { return nil }

func TestDrainWaitsForASlowLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rd, wr, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		const last = "last line\n"
		fmt.Fprint(wr, last)
		wr.Close()

		log := &slowLog{}
		s := &stdio{hub: newHub(false), log: log}
		s.output.Go(func() { s.pump(output{logs.Stdout, rd}) })
		s.drain(lastOutput)
		if written := log.written.Load(); written != int64(len(last)) {
			t.Errorf("the drain has ended with %d bytes in the log", written)
		}
		s.output.Wait()
	})
}

// TestDrainIsBounded: a process outside the container that keeps the pipe open
// does not keep Delete.
func TestDrainIsBounded(t *testing.T) {
	f := newFixture(t, wire.Stdio{})
	fmt.Fprint(f.outw, "last\n")
	done := make(chan struct{})
	go func() { f.drain(lastOutput); f.close(); close(done) }()
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatal("it waits for the process outside")
	}
}

func TestStdinEnds(t *testing.T) {
	for _, once := range []bool{true, false} {
		f := newFixture(t, wire.Stdio{Stdin: true, StdinOnce: once})
		rd, err := os.OpenFile(f.input.path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer rd.Close()

		if err := f.input.open(); err != nil {
			t.Fatal(err)
		}

		c := f.attach(t, true, true, true)
		fmt.Fprint(c, "in")
		buf := make([]byte, 2)
		if _, err := io.ReadFull(rd, buf); err != nil || string(buf) != "in" {
			t.Errorf("%q, %v", buf, err)
		}

		if err := c.CloseWrite(); err != nil {
			t.Fatal(err)
		}

		if !once {
			// The end of one client is not the container's: another goes on.
			c2 := f.attach(t, true, false, false)
			fmt.Fprint(c2, "go")
			if _, err := io.ReadFull(rd, buf); err != nil || string(buf) != "go" {
				t.Errorf("%q, %v", buf, err)
			}
			select {
			case <-f.ended:
				t.Error("input ended")
			default:
			}
			continue
		}

		select {
		case <-f.ended:
		case <-time.After(time.Minute):
			t.Error("input did not end")
		}
	}
}

func TestFDStore(t *testing.T) {
	f := newFixture(t, wire.Stdio{})
	for _, text := range []string{"first", "replaced"} {
		rd, wr, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}

		fmt.Fprint(wr, text)
		wr.Close()
		if err := wire.Put(t.Context(), f.opts.Socket, "n", []*os.File{rd}); err != nil {
			t.Fatal(err)
		}

		rd.Close()
		got, err := wire.Get(t.Context(), f.opts.Socket, "n")
		if err != nil || len(got) != 1 {
			t.Fatalf("%v, %v", got, err)
		}

		if b, err := io.ReadAll(got[0]); err != nil || string(b) != text {
			t.Errorf("%q, %v", b, err)
		}
		got[0].Close()
	}

	if err := wire.Put(t.Context(), f.opts.Socket, "n", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := wire.Get(t.Context(), f.opts.Socket, "n"); err == nil {
		t.Error("deleted descriptors come back")
	}
}

// A descriptor that Go's poller watches would wake the shim with each packet.
func TestKeptSocketsAreNotPolled(t *testing.T) {
	f := newFixture(t, wire.Stdio{})
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}

	socket := os.NewFile(uintptr(fd), "socket") // still blocking, so the poller leaves this one alone
	defer socket.Close()

	var st syscall.Stat_t
	if err := errors.Join(syscall.SetNonblock(fd, true), syscall.Fstat(fd, &st)); err != nil {
		t.Fatal(err)
	}
	if err := wire.Put(t.Context(), f.opts.Socket, "n", []*os.File{socket}); err != nil {
		t.Fatal(err)
	}

	infos, _ := filepath.Glob("/proc/self/fdinfo/*")
	for _, info := range infos {
		text, _ := os.ReadFile(info) // some are closed by now
		if bytes.Contains(text, fmt.Appendf(nil, " ino:%x sdev:%x", st.Ino, st.Dev)) {
			t.Errorf("the socket is polled:\n%s", text)
		}
	}
}

// A log without local files is still queued and forwarded.
func TestQueueWithoutFiles(t *testing.T) {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	forward := map[string]string{"driver": "syslog", "syslog-address": "udp://" + server.LocalAddr().String()}
	w, err := openLog(logs.Config{Buffer: 1 << 10, MaxSize: 1, Forward: forward})
	if _, queued := w.(*logs.Queue); err != nil || !queued {
		t.Fatalf("%T, %v", w, err)
	}
	w.Write(logs.Stdout, []byte("hello\n"), time.Time{})
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}

	buf := make([]byte, 1<<10)
	if n, _, err := server.ReadFrom(buf); err != nil || !bytes.HasSuffix(buf[:n], []byte("hello\n")) {
		t.Errorf("%q, %v", buf[:n], err)
	}
}
