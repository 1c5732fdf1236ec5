package raft

import (
	"context"
	"net"
	"sync"
	"time"

	hclog "github.com/hashicorp/go-hclog"
	hraft "github.com/hashicorp/raft"
)

// StreamLayer connects this host to its raft peers. It must authenticate connections, because raft trusts what it
// reads.
type StreamLayer interface {
	// Dial connects to the raft of a node by its ID.
	Dial(ctx context.Context, nodeID string) (net.Conn, error)
	// Listener returns the listener for incoming connections. The backend closes it.
	Listener() net.Listener
}

// streams adapts a StreamLayer to hashicorp's and tracks every connection. hashicorp's transport does not close
// accepted or busy connections, which would leak their goroutines.
type streams struct {
	node     string
	dial     func(context.Context, string) (net.Conn, error)
	incoming net.Listener
	ctx      context.Context // ends dials when the transport closes
	cancel   context.CancelFunc

	mu     sync.Mutex
	closed bool
	conns  map[net.Conn]struct{}
}

func newStreams(node string, dial func(context.Context, string) (net.Conn, error), incoming net.Listener) *streams {
	ctx, cancel := context.WithCancel(context.Background())
	return &streams{node: node, dial: dial, incoming: incoming, ctx: ctx, cancel: cancel, conns: map[net.Conn]struct{}{}}
}

// Accept implements net.Listener.
func (s *streams) Accept() (net.Conn, error) {
	c, err := s.incoming.Accept()
	if err != nil {
		return nil, err
	}
	return s.track(c)
}

// Dial implements raft.StreamLayer. Addresses are node IDs.
func (s *streams) Dial(node hraft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, min(timeout, dialTimeout))
	defer cancel()
	c, err := s.dial(ctx, string(node))
	if err != nil {
		return nil, err
	}
	return s.track(c)
}

// Addr implements net.Listener; raft sends it to others as our address.
func (s *streams) Addr() net.Addr { return nodeAddr(s.node) }

// Close implements net.Listener and closes the connections as well.
func (s *streams) Close() error {
	s.cancel()
	s.mu.Lock()
	s.closed = true
	conns := s.conns
	s.conns = nil
	s.mu.Unlock()
	for c := range conns {
		_ = c.Close()
	}
	return s.incoming.Close()
}

func (s *streams) track(c net.Conn) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = c.Close()
		return nil, net.ErrClosed
	}
	t := &trackedConn{Conn: c, streams: s}
	s.conns[t] = struct{}{}
	return t, nil
}

// trackedConn forgets itself when it is closed.
type trackedConn struct {
	net.Conn
	streams *streams
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.streams.mu.Lock()
	delete(c.streams.conns, c)
	c.streams.mu.Unlock()
	return c.Conn.Close()
}

// nodeAddr is a node ID as an address.
type nodeAddr string

// Network implements net.Addr.
func (nodeAddr) Network() string { return "node" }

func (a nodeAddr) String() string { return string(a) }

// newTransport returns raft's transport. Without a layer it is in memory only.
func newTransport(node string, layer StreamLayer, log hclog.Logger) hraft.Transport {
	if layer == nil {
		_, t := hraft.NewInmemTransport(hraft.ServerAddress(node))
		return t
	}

	return hraft.NewNetworkTransportWithConfig(&hraft.NetworkTransportConfig{
		Stream: newStreams(node, layer.Dial, layer.Listener()),
		// One connection per peer for each of: heartbeats, log entries, announcements of commits, and the leadership
		// checks before reads.
		MaxPool: 4,
		Timeout: ioTimeout,
		Logger:  log,
		// One request after another: raft's pipeline stops for ever, and with it
		// Shutdown, when a follower refuses entries for lack of disk space while the
		// next are being sent.
		MaxRPCsInFlight: 1,
	})
}
