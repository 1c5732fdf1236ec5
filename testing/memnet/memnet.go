// Package memnet is an in-memory network for tests that run whole clusters in virtual time. It carries streams and
// packets, and its links can be cut in either direction, or made long and lossy. It counts each host's Traffic.
package memnet

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
)

// Net is the network. A cut link drops packets and stalls streams, which break after streamTimeout.
type Net struct {
	mu        sync.Mutex
	listeners map[netip.AddrPort]*listener
	sockets   map[netip.AddrPort]*socket
	cuts      map[Link]bool
	hung      map[netip.Addr]bool
	changed   chan struct{} // closed when cuts or hung change
	far       distance
	wire      sync.Map // has a key for each packet or write on its way: a channel that is closed on arrival

	traffic map[netip.Addr]Traffic
	flows   map[*flow]bool

	hidden []netip.Prefix      // routers and their LANs
	open   map[netip.Addr]bool // routers that forward
	gone   map[netip.Addr]bool // routers' former addresses
}

// Link is one direction between two hosts: from the first to the second.
type Link [2]netip.Addr

// New returns a fully connected network.
func New() *Net {
	return &Net{
		listeners: map[netip.AddrPort]*listener{}, sockets: map[netip.AddrPort]*socket{}, cuts: map[Link]bool{}, changed: make(chan struct{}),
		open: map[netip.Addr]bool{}, gone: map[netip.Addr]bool{}, hung: map[netip.Addr]bool{},
		traffic: map[netip.Addr]Traffic{}, flows: map[*flow]bool{},
	}
}

// Change lets fn edit the set of cut links atomically.
func (n *Net) Change(fn func(cuts map[Link]bool)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	fn(n.cuts)
	close(n.changed)
	n.changed = make(chan struct{})
}

// Hang keeps a host from reading, or lets it read again. Unlike a cut, it loses nothing: connections are accepted and stay
// open, and all that was sent arrives late.
func (n *Net) Hang(host netip.Addr, on bool) {
	n.Change(func(map[Link]bool) { n.hung[host] = on })
}

func (n *Net) hangs(host netip.Addr) (hung bool, changed chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.hung[host], n.changed
}

func (n *Net) state(from, to netip.Addr) (cut bool, changed chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cuts[Link{from, to}] || n.gone[from] || n.gone[to], n.changed
}

// Wire returns a host's attachment to the network.
func (n *Net) Wire(addr netip.Addr) Wire { return Wire{n, addr} }

// Wire implements transport.Network for one host.
type Wire struct {
	net  *Net
	addr netip.Addr
}

// streamTimeout is how long a stream survives a cut link. See transport's keep-alive.
const streamTimeout = 11 * time.Second

// Listen implements transport.Network.
func (w Wire) Listen(_ context.Context, addr netip.AddrPort) (net.Listener, net.PacketConn, error) {
	w.net.mu.Lock()
	defer w.net.mu.Unlock()
	if w.net.listeners[addr] != nil || w.net.sockets[addr] != nil {
		return nil, nil, fmt.Errorf("listen on %v: %w: %w", addr, syscall.EADDRINUSE, errdefs.ErrUnavailable)
	}
	l := &listener{net: w.net, addr: addr, conns: make(chan net.Conn, 64), done: make(chan struct{})}
	s := &socket{net: w.net, addr: addr, packets: make(chan packet, 1024), done: make(chan struct{})}
	w.net.listeners[addr], w.net.sockets[addr] = l, s
	return l, s, nil
}

// Dial implements transport.Network. It blocks while the link is cut, and is refused if nothing listens.
func (w Wire) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	if from.IsValid() {
		w.addr = from
	}
	addr, err := netip.ParseAddrPort(to)
	if err != nil {
		return nil, err
	}

	for {
		there, changed := w.net.state(w.addr, addr.Addr())
		back, _ := w.net.state(addr.Addr(), w.addr)
		if !there && !back {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}

	if err := w.net.handshake(ctx); err != nil {
		return nil, err
	}

	w.net.mu.Lock()
	l := w.net.listeners[addr]
	w.net.mu.Unlock()
	if l == nil {
		return nil, w.net.refuse(ctx, addr)
	}

	a, b := newHalf(w.net, w.addr, addr.Addr()), newHalf(w.net, addr.Addr(), w.addr)
	f := w.net.opened(Link{w.addr, addr.Addr()})
	here, there := &conn{in: b, out: a, flow: f}, &conn{in: a, out: b, flow: f}
	select {
	case l.conns <- there:
		return here, nil
	case <-l.done:
		return nil, fmt.Errorf("dial %v: %w", addr, syscall.ECONNREFUSED)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type listener struct {
	net   *Net
	addr  netip.AddrPort
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() {
		l.net.mu.Lock()
		delete(l.net.listeners, l.addr)
		l.net.mu.Unlock()
		close(l.done)
		for {
			select {
			case c := <-l.conns:
				c.Close()
				continue
			default:
			}
			return
		}
	})
	return nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

type packet struct {
	b    []byte
	from netip.AddrPort
}

// socket simulates a UDP socket.
type socket struct {
	net     *Net
	addr    netip.AddrPort
	packets chan packet
	done    chan struct{}
	once    sync.Once
}

func (s *socket) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		packets := s.packets
		hung, changed := s.net.hangs(s.addr.Addr())
		if hung {
			packets = nil
		}

		select {
		case p := <-packets:
			return copy(b, p.b), net.UDPAddrFromAddrPort(p.from), nil
		case <-changed:
		case <-s.done:
			return 0, nil, net.ErrClosed
		}
	}
}

func (s *socket) WriteTo(b []byte, to net.Addr) (int, error) {
	addr := to.(*net.UDPAddr).AddrPort()
	addr = netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port())
	cut, _ := s.net.state(s.addr.Addr(), addr.Addr())
	s.net.mu.Lock()
	other := s.net.sockets[addr]
	s.net.count(Link{s.addr.Addr(), addr.Addr()}, 1, udpHeaders+len(b))
	s.net.mu.Unlock()
	if other != nil && !cut {
		p := packet{bytes.Clone(b), s.addr}
		s.net.send(func() {
			select {
			case other.packets <- p:
			default: // the queue is full: drop it
			}
		})
	}
	return len(b), nil
}

func (s *socket) Close() error {
	s.once.Do(func() {
		s.net.mu.Lock()
		delete(s.net.sockets, s.addr)
		s.net.mu.Unlock()
		close(s.done)
	})
	return nil
}

func (s *socket) LocalAddr() net.Addr              { return net.UDPAddrFromAddrPort(s.addr) }
func (s *socket) SetDeadline(time.Time) error      { return nil }
func (s *socket) SetReadDeadline(time.Time) error  { return nil }
func (s *socket) SetWriteDeadline(time.Time) error { return nil }

// half is one direction of a stream.
type half struct {
	net      *Net
	from, to netip.Addr

	mu       sync.Mutex
	buf      bytes.Buffer
	underway []arrival
	closed   bool // the writer has closed it
	ended    bool // and that has arrived
	broken   bool // the reader has closed it
	deadline time.Time
	changed  chan struct{}
}

func newHalf(n *Net, from, to netip.Addr) *half {
	return &half{net: n, from: from, to: to, changed: make(chan struct{})}
}

// change runs fn under the lock and wakes the readers.
func (h *half) change(fn func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	fn()
	close(h.changed)
	h.changed = make(chan struct{})
}

func (h *half) write(b []byte) (int, error) {
	err, transit := net.ErrClosed, h.net.transit(len(b))
	h.change(func() {
		if !h.closed && !h.broken {
			sent := bytes.Clone(b)
			h.after(transit, func() { h.buf.Write(sent) })
			err = nil
		}
	})
	if err != nil {
		return 0, err
	}
	return len(b), nil
}

func (h *half) read(b []byte) (int, error) {
	var silence <-chan time.Time // begins when the cut is seen
	for {
		cut, healed := h.net.state(h.from, h.to)
		hung, _ := h.net.hangs(h.to)
		h.mu.Lock()
		broken, ended, deadline, changed := h.broken, h.ended, h.deadline, h.changed
		if !cut && !hung && !broken && h.buf.Len() > 0 {
			n, err := h.buf.Read(b)
			h.mu.Unlock()
			return n, err
		}
		h.mu.Unlock()

		switch {
		case broken:
			return 0, net.ErrClosed
		case ended && !cut && !hung:
			return 0, io.EOF
		case !deadline.IsZero() && !time.Now().Before(deadline):
			return 0, os.ErrDeadlineExceeded
		}

		if !cut {
			silence = nil
		} else if silence == nil {
			t := time.NewTimer(streamTimeout)
			defer t.Stop()
			silence = t.C
		}

		var late <-chan time.Time
		if !deadline.IsZero() {
			t := time.NewTimer(time.Until(deadline))
			defer t.Stop()
			late = t.C
		}

		select {
		case <-changed:
		case <-healed:
		case <-late:
		case <-silence:
			h.change(func() { h.broken = true })
		}
	}
}

// conn simulates a TCP connection.
type conn struct {
	in, out *half
	flow    *flow
}

func (c *conn) Read(b []byte) (int, error) { return c.in.read(b) }

func (c *conn) Write(b []byte) (int, error) {
	c.out.net.wrote(c.flow, c.out, len(b))
	return c.out.write(b)
}

func (c *conn) Close() error {
	c.out.net.closed(c.flow)
	transit := c.out.net.transit(0)
	c.out.change(func() {
		c.out.closed = true
		c.out.after(transit, func() { c.out.ended = true })
	})
	c.in.change(func() { c.in.broken = true })
	return nil
}

func (c *conn) LocalAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.out.from, 1))
}
func (c *conn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.out.to, 1))
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil } // writes never wait
func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.change(func() { c.in.deadline = t })
	return nil
}
