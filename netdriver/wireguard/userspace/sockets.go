package userspace

import (
	"errors"
	"net"
	"net/netip"
	"sync/atomic"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
)

// sockets implements conn.Bind with one UDP socket for each IP family. Receiving pauses while the backlog is full.
//
// wireguard-go's own implementation loses the local address that a packet was sent to. The reply must come from that
// address, as with the kernel's WireGuard, or the peer's router drops the reply.
type sockets struct {
	sending, receiving *backlog // count and limit the packets inside wireguard-go, to and from the peers

	four, six atomic.Pointer[socket] // nil while closed, and for a family that the kernel lacks
}

// Open opens the sockets on a port. With port 0, which the device starts with, each family may get a different port.
func (s *sockets) Open(port uint16) (receivers []conn.ReceiveFunc, actual uint16, err error) {
	for _, family := range []struct {
		six  bool
		slot *atomic.Pointer[socket]
	}{{true, &s.six}, {false, &s.four}} {
		sock, err := listen(family.six, port)
		if errors.Is(err, unix.EAFNOSUPPORT) {
			continue
		}
		if err != nil {
			return nil, 0, errors.Join(err, s.Close())
		}

		family.slot.Store(sock)
		actual = sock.port()
		receivers = append(receivers, func(bufs [][]byte, sizes []int, from []conn.Endpoint) (int, error) {
			s.receiving.wait()
			n, err := sock.receive(bufs, sizes, from)
			s.receiving.add(n)
			return n, err
		})
	}
	return receivers, actual, nil
}

// Close closes the sockets, if they are open.
func (s *sockets) Close() (err error) {
	for _, sock := range []*socket{s.four.Swap(nil), s.six.Swap(nil)} {
		if sock != nil {
			err = errors.Join(err, sock.udp.Close())
		}
	}
	return err
}

// SetMark gives the packets a firewall mark.
func (s *sockets) SetMark(mark uint32) (err error) {
	for _, sock := range []*socket{s.four.Load(), s.six.Load()} {
		if sock != nil {
			err = errors.Join(err, sock.set(unix.SOL_SOCKET, unix.SO_MARK, int(mark)))
		}
	}
	return err
}

// Send sends packets to one endpoint.
func (s *sockets) Send(bufs [][]byte, to conn.Endpoint) error {
	s.sending.begin()
	defer s.sending.end(len(bufs))

	sock := s.four.Load()
	if to.DstIP().Is6() {
		sock = s.six.Load()
	}
	if sock == nil {
		return net.ErrClosed
	}
	return sock.send(bufs, to.(*endpoint))
}

// BatchSize returns how many packets are sent or received at once, at most.
func (*sockets) BatchSize() int { return conn.IdealBatchSize }

// ParseEndpoint reads an address with a port.
func (*sockets) ParseEndpoint(text string) (conn.Endpoint, error) {
	peer, err := netip.ParseAddrPort(text)
	return &endpoint{peer: peer}, err
}

// endpoint is a peer's address, and the local address that the peer last sent to. It implements conn.Endpoint.
type endpoint struct {
	peer    netip.AddrPort
	own     netip.Addr  // if invalid, the kernel chooses the source address
	cleared atomic.Bool // ClearSrc was called, so own is ignored
}

func (e *endpoint) ClearSrc()           { e.cleared.Store(true) }
func (e *endpoint) SrcToString() string { return e.SrcIP().String() }
func (e *endpoint) DstToString() string { return e.peer.String() }
func (e *endpoint) DstToBytes() []byte  { return e.peer.AppendTo(nil) }
func (e *endpoint) DstIP() netip.Addr   { return e.peer.Addr() }

func (e *endpoint) SrcIP() netip.Addr {
	if e.cleared.Load() {
		return netip.Addr{}
	}
	return e.own
}
