package transport

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// Conn is a connection or a stream to the authenticated node Peer. Peer is empty for a joining host.
type Conn struct {
	net.Conn
	Peer string
	Run  string // of an incoming connection: random, and new each time the peer opens its port

	below    net.Conn // the TCP connection or multiplexed stream, without TLS
	listens  string   // the address at which the peer listens; empty for a stream
	hello    *hello   // the peer's first message; nil unless the connection is incoming
	protocol Protocol
	owner    *Transport
}

// NetConn returns the underlying connection, without TLS.
func (c *Conn) NetConn() net.Conn { return c.below }

// Close closes the connection and forgets it.
func (c *Conn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.conns, c)
	c.owner.mu.Unlock()
	c.owner.gate.leave(c.below) // it no longer counts towards the limit on unauthenticated connections

	return c.Conn.Close()
}

// abort is Close without TLS's alert, which would wait for a dead host.
func (c *Conn) abort() {
	c.below.Close()
	c.Close()
}

// An idle connection to a dead host fails after deadAfter. The other host's kernel answers the probes, however busy its daemon is.
const (
	probeAfter = 5 * time.Second
	probeEvery = 2 * time.Second
	probes     = 3
	deadAfter  = probeAfter + probes*probeEvery
)

// raftProbeAfter replaces probeAfter on raft's connections. Raft detects dead hosts itself, so TCP's keep-alive probes
// only have to keep firewalls from forgetting an idle connection.
const raftProbeAfter = 30 * time.Second

func setKeepAlive(conn net.Conn, p Protocol) {
	idle := probeAfter
	if p == Raft {
		idle = raftProbeAfter
	}

	if tcp, ok := conn.(*net.TCPConn); ok {
		tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: idle, Interval: probeEvery, Count: probes})
	}
}

// limitUnacknowledged makes a connection with unacknowledged data fail after deadAfter, like an idle one. TCP would
// retransmit for a quarter of an hour, and a caller that times out closes only its stream, not the connection that all
// calls to the member share.
func limitUnacknowledged(conn net.Conn) {
	control(conn, func(fd int) {
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(deadAfter.Milliseconds()))
	})
}

// recentAck is how old an acknowledgement may be while more bytes await theirs.
const recentAck = 200 * time.Millisecond

// acknowledged reports whether the other end of a TCP connection has acknowledged all bytes, or has just acknowledged some.
func acknowledged(conn net.Conn) (yes bool) {
	control(conn, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		yes = err == nil && (info.Unacked+info.Notsent_bytes == 0 || time.Duration(info.Last_ack_recv)*time.Millisecond < recentAck)
	})
	return yes
}

// control calls f with the socket of a TCP connection, unless that is closed or of another kind.
func control(conn net.Conn, f func(fd int)) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}

	if raw, err := tcp.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}
