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

// dialTCP connects to an upstream.
func dialTCP(ctx context.Context, addr netip.AddrPort) (net.Conn, error) {
	// Keep-alive probes end the wait for a response from a host that has died.
	keepAlive := net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 3 * time.Second, Count: 5}
	dialer := net.Dialer{KeepAliveConfig: keepAlive}
	conn, err := dialer.DialTCP(ctx, "tcp", netip.AddrPort{}, addr)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// addrOf returns the IP address of a TCP endpoint, without a zone or an IPv4-in-IPv6 mapping.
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

// limitUnsent limits the unsent bytes that the kernel queues for each connection accepted from l. As a result, a
// blocked write also returns as soon as a slow client has read a little.
func limitUnsent(l net.Listener) {
	withFD(l.(syscall.Conn), func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes)
	})
}

// setAckTimeout makes the kernel close the connection if the peer acknowledges nothing for ackTimeout. The option also
// hits a live peer that does not read, so it suits only HTTP/2, where the peer always reads.
func setAckTimeout(c syscall.Conn) {
	withFD(c, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(ackTimeout.Milliseconds()))
	})
}

// isReadable reports whether a read would return at once, with data, EOF or an error. It consumes no data.
func isReadable(c syscall.Conn) (readable bool) {
	withFD(c, func(fd int) {
		var b [1]byte
		_, _, err := unix.Recvfrom(fd, b[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		readable = !errors.Is(err, unix.EAGAIN)
	})
	return readable
}

// unackedBytes returns the number of written bytes that the peer's kernel has not acknowledged.
func unackedBytes(c syscall.Conn) (bytes int) {
	withFD(c, func(fd int) { bytes, _ = unix.IoctlGetInt(fd, unix.SIOCOUTQ) })
	return bytes
}

// retransmissions returns how many times in a row the kernel has resent the same bytes without an acknowledgment.
// The interval starts at 0.2 s and doubles each time.
func retransmissions(c syscall.Conn) (n int) {
	withFD(c, func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			n = int(info.Retransmits)
		}
	})
	return n
}

// withFD calls use with the socket's file descriptor. It does nothing if c is nil or closed.
func withFD(c syscall.Conn, use func(fd int)) {
	if c == nil {
		return
	}
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { use(int(fd)) })
	}
}
