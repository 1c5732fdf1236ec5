package proxy

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// dialTCP connects to a replica. The probes end the wait for an answer from a host that has died.
func dialTCP(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 3 * time.Second, Count: 5}}
	conn, err := d.DialTCP(ctx, "tcp", netip.AddrPort{}, to)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

func addrOf(a net.Addr) netip.Addr {
	tcp, _ := a.(*net.TCPAddr)
	return tcp.AddrPort().Addr().Unmap().WithZone("")
}

func closeWrite(c net.Conn) error {
	if tcp, ok := c.(interface{ CloseWrite() error }); ok {
		return tcp.CloseWrite()
	}
	return errors.ErrUnsupported
}

// limitUnsent is inherited by the listener's connections. It also makes a write return as soon as a slow client has taken a little.
func limitUnsent(l net.Listener) {
	withFD(l.(syscall.Conn), func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes) })
}

// setAckTimeout ends a connection whose peer acknowledges nothing. It would also end one whose peer does not read, but HTTP/2 always does.
func setAckTimeout(c syscall.Conn) {
	withFD(c, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(ackTimeout.Milliseconds()))
	})
}

// isReadable reports whether the peer has sent anything, be it the end.
func isReadable(c syscall.Conn) (yes bool) {
	withFD(c, func(fd int) {
		var b [1]byte
		_, _, err := unix.Recvfrom(fd, b[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		yes = !errors.Is(err, unix.EAGAIN)
	})
	return yes
}

// unackedBytes returns how many of the written bytes the peer's kernel has not confirmed.
func unackedBytes(c syscall.Conn) (bytes int) {
	withFD(c, func(fd int) { bytes, _ = unix.IoctlGetInt(fd, unix.SIOCOUTQ) })
	return bytes
}

// retransmissions returns how often in a row the kernel has sent the same bytes in vain. The pauses double, from 0.2 s.
func retransmissions(c syscall.Conn) (n int) {
	withFD(c, func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			n = int(info.Retransmits)
		}
	})
	return n
}

// withFD does nothing for a connection that is closed, or no socket.
func withFD(c syscall.Conn, use func(fd int)) {
	if c == nil {
		return
	}
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { use(int(fd)) })
	}
}
