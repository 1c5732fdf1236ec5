package transport

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"
)

// Network is the network below a transport: the kernel's, or one in a test's memory.
type Network interface {
	// Listen opens streams and packets at one address; port 0 picks one.
	Listen(ctx context.Context, addr netip.AddrPort) (net.Listener, net.PacketConn, error)
	// Dial opens a stream to HOST:PORT, from an address of this host if one is given.
	Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error)
}

// Kernel is TCP and UDP.
type Kernel struct{}

// Listen implements Network. A port that the kernel picked for TCP may be taken for UDP, so that case is tried several
// times.
func (Kernel) Listen(ctx context.Context, addr netip.AddrPort) (net.Listener, net.PacketConn, error) {
	var lc net.ListenConfig
	var err error
	for range 10 {
		var tcp net.Listener
		if tcp, err = lc.Listen(ctx, "tcp", addr.String()); err != nil {
			break
		}
		var udp net.PacketConn
		if udp, err = lc.ListenPacket(ctx, "udp", tcp.Addr().String()); err == nil {
			return tcp, udp, nil
		}
		tcp.Close()
		if addr.Port() != 0 {
			break
		}
	}
	return nil, nil, fmt.Errorf("listen on %v: %w: %w", addr, err, errdefs.ErrUnavailable)
}

// Dial implements Network. If the kernel has connected but this process was too slow to notice before the deadline,
// Dial still returns the connection, so that a local stall is not blamed on the other host.
func (Kernel) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	var d net.Dialer
	if from.IsValid() {
		d.LocalAddr = &net.TCPAddr{IP: from.AsSlice()}
	}
	if _, err := netip.ParseAddrPort(to); err != nil { // a name may lead to several sockets
		return d.DialContext(ctx, "tcp", to)
	}

	var socket *os.File // a copy, since net closes its own at the deadline
	defer func() { socket.Close() }()

	d.Control = func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			socket.Close() // net tries again after some errors
			if dup, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0); err == nil {
				socket = os.NewFile(uintptr(dup), "socket")
			}
		})
	}

	conn, err := d.DialContext(ctx, "tcp", to)
	if os.IsTimeout(err) && socket != nil {
		if late := connected(socket); late != nil {
			return late, nil
		}
	}
	return conn, err
}

// connected returns a socket's connection, or nil if it has none.
func connected(socket *os.File) net.Conn {
	conn, err := net.FileConn(socket)
	if err != nil {
		return nil
	}

	if conn.RemoteAddr() == nil {
		conn.Close()
		return nil
	}
	return conn
}
