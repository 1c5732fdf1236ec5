package dial

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"

	"github.com/minictl/minictl/cluster/network/mux"
)

// A client begins with offer, byte for byte. If Serve is at the other end, it answers with consent, and yamux follows. Any other
// dial-stdio passes the offer on to its daemon, to which it is a ping, and the connection stays good for requests.
const (
	offer   = pingLine + "Host: minictl.invalid\r\nConnection: Upgrade\r\nUpgrade: yamux\r\n\r\n"
	consent = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: yamux\r\n" // the greeting's header follows
)

// Serve begins each stream with one of these bytes. The daemon's own bytes follow, or the reason.
const (
	connected = '+'
	refused   = '-'
)

const (
	maxStreams = 4096
	window     = 4 << 20 // twice that of ssh's own channel, which thus stays the limit
	maxReason  = 4 << 10
)

func newSession(c carrier, client bool) (*mux.Session, error) {
	return mux.New(c, mux.Config{Dialled: client, MaxStreams: maxStreams, Window: window, StartsOpen: true})
}

// carrier is the connection below a session, with the buffer that the greeting was read through.
type carrier struct {
	net.Conn
	in io.Reader
}

func (c carrier) Read(b []byte) (int, error) { return c.in.Read(b) }
func (c carrier) NetConn() net.Conn          { return c.Conn }

// Close leaves the connection to the session, which closes NetConn.
func (carrier) Close() error { return nil }

// stream is the client's end of one connection in a session. It fails as a socket does.
type stream struct {
	*mux.Stream
	closed atomic.Bool
}

// awaitDaemon returns nil once the other end has reached the daemon.
func (s *stream) awaitDaemon() error {
	var verdict [1]byte
	if _, err := io.ReadFull(s, verdict[:]); err != nil || verdict[0] == connected {
		return err
	}

	reason, _ := io.ReadAll(io.LimitReader(s, maxReason)) // a part is better than nothing
	return &sshError{string(reason)}
}

func (s *stream) Read(b []byte) (int, error) {
	n, err := s.Stream.Read(b)
	if err == io.EOF { //nolint:errorlint // a wrapped one is the end of ssh
		return n, err
	}
	return n, s.explain(err)
}

func (s *stream) Write(b []byte) (int, error) {
	n, err := s.Stream.Write(b)
	return n, s.explain(err)
}

func (s *stream) Close() error {
	s.closed.Store(true)
	return s.Stream.Close()
}

func (s *stream) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case s.closed.Load():
		return net.ErrClosed
	}

	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() {
		return os.ErrDeadlineExceeded
	}
	return broken(err)
}
