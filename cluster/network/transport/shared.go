package transport

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/network/mux"
)

// A handshake costs a host far more than most calls. If callers that give up on a busy host came back with new connections,
// their handshakes would keep it busy for good. So two members keep one connection, whichever of them has dialled it, and a
// caller that gives up ends only its stream.

// streamed are the protocols of a shared connection's streams. A stream's first byte is an index into them.
var streamed = []Protocol{RPC, Gossip}

const (
	maxStreams = 4096
	maxWindow  = 2 << 20 // which a stream gets only if it is read as fast as it arrives
)

var errNotConnected = fmt.Errorf("no connection is open: %w", errdefs.ErrUnavailable)

// shared is a connection that both ends open streams on.
type shared struct {
	*mux.Session
	conn *Conn
}

// sharedDial is a dial in progress, for which all callers with the same route wait. It continues if they give up.
type sharedDial struct {
	began  time.Time
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

// Open opens a stream to a member. It dials only if they have no connection.
func (t *Transport) Open(ctx context.Context, id string, p Protocol) (*Conn, error) {
	to, err := t.routeTo(id)
	if err != nil {
		return nil, err
	}
	return t.open(ctx, to, p)
}

// OpenAddr is Open for a node that is expected at addr. The address is ignored for a node that takes the Detour: one
// that cannot be dialled, and is reached over a connection that it has opened itself.
func (t *Transport) OpenAddr(ctx context.Context, id, addr string, p Protocol) (*Conn, error) {
	return t.open(ctx, route{id, addr, addr}, p)
}

// open opens a stream along a route, which is a node's ID with the one or two addresses at which it is expected.
func (t *Transport) open(ctx context.Context, to route, p Protocol) (*Conn, error) {
	s := t.sharedOn(to)

	// A dial from before the call may have missed the member's return, so its failure does not count.
	for asked := time.Now(); s == nil; {
		d := t.dialShared(to)
		select {
		case <-d.done:
		case <-ctx.Done():
			return nil, fmt.Errorf("dial node %s: %w: %w", to.id, ctx.Err(), errdefs.ErrUnavailable)
		}

		if s = t.sharedOn(to); s == nil && !d.began.Before(asked) {
			return nil, cmp.Or(d.err, fmt.Errorf("dial node %s: %w", to.id, errNotConnected))
		}
	}

	stream, err := s.Open(ctx)
	if err != nil {
		return nil, fmt.Errorf("open a stream to node %s: %w: %w", to.id, err, errdefs.ErrUnavailable)
	}

	c := &Conn{Conn: stream, Peer: to.id, below: stream, protocol: p, owner: t}
	stop := context.AfterFunc(ctx, func() { stream.Close() })
	_, err = c.Write([]byte{byte(slices.Index(streamed, p))})
	if !stop() || err != nil || !t.adopt(c) {
		c.Close()
		return nil, fmt.Errorf("open a stream to node %s: %w: %w", to.id, cmp.Or(ctx.Err(), err, net.ErrClosed), errdefs.ErrUnavailable)
	}
	return c, nil
}

// sharedOn returns the open connection along a route that last received data, or nil. That skips a stale connection
// from before the member restarted or moved. A clone's connection is skipped because it has another address.
func (t *Transport) sharedOn(to route) (best *shared) {
	anywhere := t.detours(to.id, Shared)

	t.mu.Lock()
	defer t.mu.Unlock()

	for _, s := range t.shared[to.id] {
		if (anywhere || to.has(s.conn.listens)) && !s.Closed() && (best == nil || !s.Heard().Before(best.Heard())) {
			best = s
		}
	}
	return best
}

// dialShared returns the dial along a route, which it starts if none is under way.
func (t *Transport) dialShared(to route) *sharedDial {
	t.mu.Lock()
	defer t.mu.Unlock()

	if d := t.dials[to]; d != nil {
		return d
	}

	d := &sharedDial{began: time.Now(), done: make(chan struct{})}
	if t.closed {
		close(d.done)
		return d
	}

	ctx, cancel := context.WithCancel(context.Background())
	d.cancel, t.dials[to] = cancel, d
	t.wg.Go(func() {
		defer cancel()

		var c *Conn
		if c, d.err = t.dial(ctx, to, Shared); d.err == nil {
			if d.err = t.share(c); d.err != nil {
				c.abort()
			}
		}

		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.dials, to)
		close(d.done)
	})
	return d
}

// crossed reports whether the incoming connection c is redundant because both members dialed at once. The dial of the
// host with the lower ID wins: that host waits here for its own dial, and rejects c if the dial succeeds.
func (t *Transport) crossed(c *Conn) bool {
	to := route{c.Peer, c.listens, c.listens}

	t.mu.Lock()
	var own *sharedDial
	for r, d := range t.dials {
		// t.raw holds the connections that are in their handshake. A dial counts only once it has got that far, because
		// the member has seen nothing of it before.
		if r.id == c.Peer && slices.Contains(slices.Collect(maps.Values(t.raw)), c.Peer) {
			own = d
		}
	}
	t.mu.Unlock()

	if own == nil || t.Credentials().ID > c.Peer {
		return false
	}

	<-own.done
	return own.err == nil && t.sharedOn(to) != nil
}

// share starts multiplexing on c, and cancels the dials that c makes needless. c.hello is nil if this host has dialled.
// If share fails, the caller closes c.
func (t *Transport) share(c *Conn) error {
	limitUnacknowledged(c.below)
	session, err := mux.New(c, mux.Config{Dialled: c.hello == nil, MaxStreams: maxStreams, Window: maxWindow})
	if err != nil {
		return err
	}

	s, anywhere := &shared{session, c}, t.detours(c.Peer, Shared)

	t.mu.Lock()
	defer t.mu.Unlock()

	if t.closed {
		return net.ErrClosed
	}

	for to, d := range t.dials {
		if to.id == c.Peer && (anywhere || to.has(c.listens)) {
			d.cancel()
		}
	}

	// If the member now calls from another source address, its NAT router has got a new one and has forgotten the old
	// connections. Close them, because this end would take long to notice.
	for _, old := range t.shared[c.Peer] {
		moved := origin(old.conn.RemoteAddr()) != origin(c.RemoteAddr())
		bothIncoming := c.hello != nil && old.conn.hello != nil
		if moved && bothIncoming && (anywhere || old.conn.listens == c.listens) {
			t.wg.Go(func() { old.Close() })
		}
	}

	t.shared[c.Peer] = append(t.shared[c.Peer], s)
	t.wg.Go(func() { t.acceptStreams(s) })
	return nil
}

// acceptStreams serves a member's streams until the connection ends.
func (t *Transport) acceptStreams(s *shared) {
	for stream, err := s.Accept(); err == nil; stream, err = s.Accept() {
		t.wg.Go(func() { t.serveStream(s, stream) })
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	id := s.conn.Peer
	if t.shared[id] = slices.DeleteFunc(t.shared[id], func(other *shared) bool { return other == s }); len(t.shared[id]) == 0 {
		delete(t.shared, id)
	}
}

func (t *Transport) serveStream(on *shared, stream net.Conn) {
	var first [1]byte
	if _, err := io.ReadFull(stream, first[:]); err != nil || int(first[0]) >= len(streamed) {
		stream.Close()
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()

	c := &Conn{Conn: stream, Peer: on.conn.Peer, below: stream, protocol: streamed[first[0]], owner: t}

	// RPC checks the caller's rights itself. For gossip, the check is made here.
	if c.protocol == Gossip && errdefs.IsPermissionDenied(t.reauthorize(ctx, on.conn)) {
		on.Close()
		return
	}

	if !t.adopt(c) || t.listeners[c.protocol].Deliver(ctx, c) != nil {
		c.Close()
	}
}

// reauthorize checks again that the peer is a member. The peer may have been removed during the handshake. Or it may be
// a clone, a machine with a copy of a member's disk, that was admitted before this host knew where the original is up.
// The peer learns why it is cut off when it dials again.
func (t *Transport) reauthorize(ctx context.Context, c *Conn) error {
	if c.hello == nil {
		return t.cfg.Peers.Authorize(ctx, c.Peer, netip.AddrPort{})
	}
	return t.authorize(ctx, c.Peer, *c.hello)
}

// sharedWith returns the connection to a member, or nil.
func (t *Transport) sharedWith(id string) *shared {
	to, err := t.routeTo(id)
	if err != nil {
		return nil
	}
	return t.sharedOn(to)
}

// Ping returns nil once a member's daemon has answered on their connection, and fails at once if they have none.
func (t *Transport) Ping(ctx context.Context, id string) error {
	if s := t.sharedWith(id); s != nil {
		return s.Ping(ctx)
	}
	return errNotConnected
}

// Heard returns when the last byte of a member arrived on their connection, or the zero time if they have none.
func (t *Transport) Heard(id string) time.Time {
	if s := t.sharedWith(id); s != nil {
		return s.Heard()
	}
	return time.Time{}
}

// Acknowledges reports whether a member's kernel takes what is sent on their connection, as it does however busy its daemon is.
// That costs no packet. It is false if they have no connection, or one through the Detour.
func (t *Transport) Acknowledges(id string) bool {
	s := t.sharedWith(id)
	return s != nil && acknowledged(s.conn.below)
}
