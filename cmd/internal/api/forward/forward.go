// Package forward carries the TCP connections of `minictl port-forward` to one container, all on one connection to the API.
// Over ssh, each further API connection would cost a session.
//
// Each TCP connection is a stream of yamux. The client sends the port in two bytes. The daemon answers with one byte,
// followed by the connection's data or by the text of an error.
package forward

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/libp2p/go-yamux/v5"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// The first byte of the daemon's response on a stream.
const (
	connected byte = iota
	refused
	failed
)

// ErrRefused is the class of the error for a port on which nothing listens.
var ErrRefused = errdefs.ErrFailedPrecondition

const (
	maxStreams = 4096
	window     = 2 << 20 // bytes that a stream buffers at most
	maxError   = 1 << 10
)

func config(incoming uint32) *yamux.Config {
	c := yamux.DefaultConfig()
	c.LogOutput = io.Discard
	c.ConnectionWriteTimeout = 30 * time.Second
	c.MeasureRTTInterval = time.Hour
	c.MaxIncomingStreams = incoming
	c.MaxStreamWindowSize = window
	return c
}

// Serve connects the client's streams to the ports that dial reaches, until the client hangs up or ctx ends. It reads from
// in, which is conn or a buffer of it, and closes conn.
func Serve(ctx context.Context, conn net.Conn, in io.Reader, dial func(ctx context.Context, port uint16) (*net.TCPConn, error)) error {
	session, err := yamux.Server(buffered{conn, in}, config(maxStreams), nil)
	if err != nil {
		return errors.Join(err, conn.Close())
	}

	var streams sync.WaitGroup
	defer streams.Wait()
	defer session.Close()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	for {
		s, err := session.AcceptStream()
		if err != nil {
			return nil // the connection has ended
		}
		streams.Go(func() { serve(ctx, s, dial) })
	}
}

func serve(ctx context.Context, s *yamux.Stream, dial func(context.Context, uint16) (*net.TCPConn, error)) {
	defer s.Close()

	var port uint16
	if binary.Read(s, binary.BigEndian, &port) != nil {
		return
	}

	tcp, err := dial(ctx, port)
	switch {
	case errors.Is(err, ErrRefused):
		_, _ = s.Write(append([]byte{refused}, err.Error()...))
	case err != nil:
		_, _ = s.Write(append([]byte{failed}, err.Error()...))
	default:
		_, _ = s.Write([]byte{connected}) // Join notices a broken stream
		Stream{s}.Join(ctx, tcp)
	}
}

// buffered is a connection of which something may have been read ahead.
type buffered struct {
	net.Conn
	in io.Reader
}

func (b buffered) Read(p []byte) (int, error) { return b.in.Read(p) }

// Tunnel is the client's end.
type Tunnel struct{ session *yamux.Session }

// NewTunnel takes over a connection that the daemon has handed to Serve. It reads from in, which is conn or a buffer of it.
func NewTunnel(conn net.Conn, in io.Reader) (*Tunnel, error) {
	session, err := yamux.Client(buffered{conn, in}, config(0), nil)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &Tunnel{session}, nil
}

// Dial connects to a port of the container.
func (t *Tunnel) Dial(ctx context.Context, port uint16) (Stream, error) {
	s, err := t.session.OpenStream(ctx)
	if err != nil {
		return Stream{}, err
	}

	stop := context.AfterFunc(ctx, func() { _ = s.Reset() })
	err = requestPort(s, port)
	if !stop() {
		// The context has ended and reset the stream, whatever the daemon has answered.
		err = ctx.Err()
	}
	if err != nil {
		_ = s.Reset()
		return Stream{}, err
	}
	return Stream{s}, nil
}

// requestPort sends the port, and returns the daemon's error if the daemon could not connect to it.
func requestPort(s io.ReadWriter, port uint16) error {
	if err := binary.Write(s, binary.BigEndian, port); err != nil {
		return err
	}

	var answer [1]byte
	if _, err := io.ReadFull(s, answer[:]); err != nil || answer[0] == connected {
		return err
	}

	text, _ := io.ReadAll(io.LimitReader(s, maxError))
	if answer[0] == refused {
		return apierror.New(ErrRefused, "%s", text)
	}
	return apierror.Unavailable("%s", text)
}

// Idle reports whether the tunnel carries no connection.
func (t *Tunnel) Idle() bool { return t.session.NumStreams() == 0 }

// Broken reports whether the tunnel has ended.
func (t *Tunnel) Broken() bool { return t.session.IsClosed() }

// Close ends the tunnel and its connections.
func (t *Tunnel) Close() error { return t.session.Close() }

// Stream is one connection in a tunnel.
type Stream struct{ mux *yamux.Stream }

// drainTimeout is how long the other end gets to take what a program has sent before it closed its connection.
const drainTimeout = 5 * time.Second

// Join copies between the stream and tcp until both directions or ctx have ended, and closes both. A half-close passes as such, and a
// connection that breaks is reset, so that nobody takes half an answer for a whole one.
func (s Stream) Join(ctx context.Context, tcp *net.TCPConn) {
	defer tcp.Close()
	defer s.mux.Reset() //nolint:errcheck // it does nothing once both directions have ended

	abort := func() {
		_ = tcp.SetLinger(0) // makes Close send a reset
		_ = tcp.Close()
		_ = s.mux.Reset()
	}
	defer context.AfterFunc(ctx, abort)()

	var up sync.WaitGroup
	up.Go(func() { _ = copyOneWay(s.mux, tcp, abort) })
	if copyOneWay(tcp, s.mux, abort) != nil {
		_ = s.mux.SetWriteDeadline(time.Now().Add(drainTimeout))
	}
	up.Wait()
}

type halfCloser interface {
	io.Writer
	CloseWrite() error
}

// copyOneWay copies one direction, and calls abort if reading fails. A write error is only returned, because the
// destination's own data may still be on its way.
func copyOneWay(to halfCloser, from io.Reader, abort func()) error {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		switch {
		case n > 0: // an error that comes with data comes again
			if _, err := to.Write(buf[:n]); err != nil {
				return err
			}
		case err == io.EOF: // not errors.Is: a stream that has lost its tunnel wraps the tunnel's EOF
			return to.CloseWrite()
		case err != nil:
			abort()
			return nil
		}
	}
}
