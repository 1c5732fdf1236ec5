package forward

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// pair returns both ends of a TCP connection.
func pair(t *testing.T) (near, far *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	if near, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err == nil {
		far, err = l.AcceptTCP()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close(); far.Close() })
	return near, far
}

// open returns a tunnel to a container whose port 80 yields the connections in accepted. cut ends the daemon's side.
func open(t *testing.T) (_ *Tunnel, accepted chan *net.TCPConn, cut func()) {
	t.Helper()
	ours, theirs := pair(t)
	accepted = make(chan *net.TCPConn, 1)

	ctx, cut := context.WithCancel(t.Context())
	var served sync.WaitGroup
	t.Cleanup(served.Wait)
	served.Go(func() {
		_ = Serve(ctx, theirs, theirs, func(_ context.Context, port uint16) (*net.TCPConn, error) {
			switch port {
			case 80:
				return <-accepted, nil
			case 81:
				return nil, apierror.New(ErrRefused, "nothing listens")
			}
			return nil, errors.New("it has stopped")
		})
	})

	tunnel, err := NewTunnel(ours, ours)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tunnel.Close() })
	return tunnel, accepted, cut
}

// connect returns the ends that a user's program and the container's have.
func connect(t *testing.T, tunnel *Tunnel, accepted chan *net.TCPConn) (user, program *net.TCPConn) {
	t.Helper()
	user, local := pair(t)
	remote, program := pair(t)
	accepted <- remote

	s, err := tunnel.Dial(t.Context(), 80)
	if err != nil {
		t.Fatal(err)
	}
	var joined sync.WaitGroup
	t.Cleanup(joined.Wait)
	joined.Go(func() { s.Join(t.Context(), local) })
	return user, program
}

func TestEitherEndMayCloseFirst(t *testing.T) {
	tunnel, accepted, _ := open(t)
	text := bytes.Repeat([]byte("0123456789"), window/4)

	for i := range 2 {
		first, second := connect(t, tunnel, accepted)
		if i == 1 {
			first, second = second, first
		}

		for _, ends := range [][2]*net.TCPConn{{first, second}, {second, first}} {
			go func() { _, _ = ends[0].Write(text); _ = ends[0].CloseWrite() }()
			if got, err := io.ReadAll(ends[1]); err != nil || !bytes.Equal(got, text) {
				t.Fatalf("%d of %d bytes, %v", len(got), len(text), err)
			}
		}
	}
}

func TestStalledConnectionHoldsUpNoOther(t *testing.T) {
	tunnel, accepted, _ := open(t)
	_, flood := connect(t, tunnel, accepted)
	go func() { _, _ = flood.Write(make([]byte, 16*window)) }()

	for range 50 {
		user, program := connect(t, tunnel, accepted)
		_, _ = program.Write([]byte("x"))
		if _, err := io.ReadFull(user, make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestBreakIsNoEnd(t *testing.T) {
	tunnel, accepted, cut := open(t)

	user, program := connect(t, tunnel, accepted)
	_, _ = program.SetLinger(0), program.Close()
	if _, err := io.ReadAll(user); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("after the program's reset: %v", err)
	}

	user, program = connect(t, tunnel, accepted)
	cut()
	for _, end := range []*net.TCPConn{user, program} {
		if _, err := io.ReadAll(end); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("after the daemon's end: %v", err)
		}
	}
}

func TestRefusals(t *testing.T) {
	tunnel, _, _ := open(t)
	if _, err := tunnel.Dial(t.Context(), 81); !errors.Is(err, ErrRefused) || err.Error() != "nothing listens" {
		t.Error(err)
	}
	if _, err := tunnel.Dial(t.Context(), 82); errors.Is(err, ErrRefused) || err == nil || err.Error() != "it has stopped" {
		t.Error(err)
	}
	if !tunnel.Idle() {
		t.Error("a refused connection is still counted")
	}
}

func FuzzAnswer(f *testing.F) {
	f.Add([]byte{connected})
	f.Add([]byte("\x01no"))
	f.Fuzz(func(t *testing.T, answer []byte) {
		err := requestPort(struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(answer), io.Discard}, 80)
		if ok := len(answer) > 0 && answer[0] == connected; ok != (err == nil) || err != nil && len(err.Error()) > maxError {
			t.Error(err)
		}
	})
}
