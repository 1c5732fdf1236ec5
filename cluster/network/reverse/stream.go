package reverse

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/minictl/minictl/cluster/network/mux"

	"github.com/minictl/minictl/cluster/data/node"
)

// A link is a multiplexed connection that a host behind NAT keeps open to a member. A stream on it starts with a
// kindOpen frame that names the destination, which is the link's peer or a host that the peer relays to. The
// destination confirms with one byte, and then treats the stream like a new TCP connection to its control port.

// openTimeout bounds the opening of a stream on one link.
const openTimeout = 2 * time.Second

// stream stands in for a TCP connection.
type stream struct{ *mux.Stream }

// RemoteAddr implements net.Conn. The link's address may be a relay's, and must not be taken for the caller's.
func (stream) RemoteAddr() net.Addr { return linkAddr{} }

type linkAddr struct{}

func (linkAddr) Network() string { return "link" }
func (linkAddr) String() string  { return "a link" }

// begin starts a stream to the link's peer, or through it.
func (l *link) begin(ctx context.Context, to node.ID) (net.Conn, error) {
	opened, err := l.mux.Open(ctx)
	if err != nil {
		return nil, err
	}

	s := stream{opened}
	if _, err := s.Write(frame{kind: kindOpen, to: to}.encode()); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// open is begin, and waits until the destination's daemon has answered.
func (l *link) open(ctx context.Context, to node.ID) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()

	s, err := l.begin(ctx, to)
	if err != nil {
		return nil, err
	}

	stop := context.AfterFunc(ctx, func() { s.Close() })
	_, err = io.ReadFull(s, make([]byte, 1))
	if !stop() {
		return nil, ctx.Err()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// serveStream hands a stream to this host's port, or relays it.
func (ls *Links) serveStream(ctx context.Context, port Port, from *link, s stream) {
	s.SetReadDeadline(time.Now().Add(deadAfter))
	f, err := readFrame(s)
	s.SetReadDeadline(time.Time{})

	switch {
	case err != nil || f.kind != kindOpen:
		s.Close()
	case f.to != ls.self.ID:
		ls.relayStream(ctx, from, s, f.to)
	default:
		s.Write([]byte{0}) // if it fails, so does the handshake
		port.ServeStream(s)
	}
}
