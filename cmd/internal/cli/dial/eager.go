package dial

import (
	"context"
	"net"
	"sync"
)

// A new connection through ssh, and one to a node, each begin with a handshake that costs a round trip. An eager connection sends
// its first request right behind the handshake. If that fails, the first Read says so instead of the dial.

type eagerKey struct{}

// WithoutHandshakes returns a context whose new connections are eager.
func WithoutHandshakes(ctx context.Context) context.Context {
	return context.WithValue(ctx, eagerKey{}, true)
}

func isEager(ctx context.Context) bool { return ctx.Value(eagerKey{}) != nil }

// duplex is a connection whose directions end separately.
type duplex interface {
	net.Conn
	CloseWrite() error
}

// eagerConn is a connection whose handshake has not been answered yet.
type eagerConn struct {
	duplex
	awaitAnswer func() error
}

func newEagerConn(conn duplex, awaitAnswer func() error) eagerConn {
	return eagerConn{conn, sync.OnceValue(awaitAnswer)}
}

func (c eagerConn) Read(b []byte) (int, error) {
	if err := c.awaitAnswer(); err != nil {
		return 0, err
	}
	return c.duplex.Read(b)
}

func (c eagerConn) Write(b []byte) (int, error) {
	n, err := c.duplex.Write(b)
	if err == nil {
		return n, nil
	}
	if refusal := c.awaitAnswer(); refusal != nil { // it says why the other end has hung up
		return n, refusal
	}
	return n, err
}
