package portmap

import (
	"errors"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

const (
	udpIdle     = 90 * time.Second // a flow's idle timeout, as in docker-proxy
	maxClients  = 1024             // per port; datagrams of further clients are dropped
	maxDatagram = 65535            // bytes
	perTurn     = 32               // datagrams of one port before others have their turn
)

// udpClient identifies a flow by the client's address and the host address that it sent to.
type udpClient struct {
	addr netip.AddrPort
	zone uint32 // of a link-local address
	at   unix.Inet6Pktinfo
}

// udpFlow is one client's socket to the container.
type udpFlow struct{ conn net.Conn }

// forwardDatagrams proxies the datagrams that wait at a published host port to the container. Each client gets its own
// socket, so that the container's replies can be told apart. r.mu must be held.
func (r *relay) forwardDatagrams(l *listener) {
	buf, oob := make([]byte, maxDatagram), make([]byte, 128)
	for range perTurn {
		n, noob, _, from, err := unix.Recvmsg(int(l.sock), buf, oob, unix.MSG_DONTWAIT)
		if err != nil {
			return
		}

		a, ok := from.(*unix.SockaddrInet6)
		if !ok || netip.AddrFrom16(a.Addr).Is4In6() {
			// IPv4 clients may reach the container only through the firewall's NAT rules. One without an address cannot be answered.
			client, host := addrPortOf(from), broadcastReceiver(oob[:noob])
			if l.broadcasts && host.IsValid() && !client.Addr().IsUnspecified() {
				_ = sendAs(client, netip.AddrPortFrom(host, l.port), buf[:n]) // a datagram may be lost
			}
			continue
		}

		client := udpClient{addr: netip.AddrPortFrom(netip.AddrFrom16(a.Addr), uint16(a.Port)), zone: a.ZoneId, at: destinationOf(oob[:noob])}
		flow := l.udp[client]
		if flow == nil {
			if flow = r.newFlow(l, client); flow == nil {
				continue
			}
		}

		_ = flow.conn.SetReadDeadline(time.Now().Add(udpIdle))
		_, _ = flow.conn.Write(buf[:n]) // a datagram may be lost
	}
}

// destinationOf returns the address that a datagram was sent to (RFC 3542 section 6).
func destinationOf(oob []byte) (at unix.Inet6Pktinfo) {
	list, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return at
	}
	for _, m := range list {
		if m.Header.Level == unix.IPPROTO_IPV6 && m.Header.Type == unix.IPV6_PKTINFO && len(m.Data) >= unix.SizeofInet6Pktinfo {
			copy(at.Addr[:], m.Data)
		}
	}
	return at
}

// refused reports whether err stems from an ICMP port unreachable message.
func refused(err error) bool { return errors.Is(err, unix.ECONNREFUSED) }

// newFlow starts a flow for a client, or returns nil if it cannot. r.mu must be held.
func (r *relay) newFlow(l *listener, client udpClient) *udpFlow {
	if len(l.udp) >= maxClients {
		return nil
	}
	conn, err := l.dial(client.addr.Addr()) // nothing is sent: it returns at once
	if err != nil {
		return nil
	}

	f := &udpFlow{conn: conn}
	if l.udp == nil {
		l.udp = map[udpClient]*udpFlow{}
	}
	l.udp[client], l.open[conn] = f, true
	go r.answer(l, client, f)
	return f
}

// answer copies the container's replies to the client until the flow is idle.
func (r *relay) answer(l *listener, client udpClient, f *udpFlow) {
	buf := make([]byte, maxDatagram)
	for {
		n, err := f.conn.Read(buf)
		if err != nil && !refused(err) {
			break
		}
		if err != nil {
			continue // the container's port was closed for the moment
		}

		_ = f.conn.SetReadDeadline(time.Now().Add(udpIdle))
		r.mu.Lock()
		if r.listeners[l.sock] == l { // otherwise the listener is closed, and its descriptor may have been reused
			to := &unix.SockaddrInet6{Port: int(client.addr.Port()), Addr: client.addr.Addr().As16(), ZoneId: client.zone}
			_, _ = unix.SendmsgN(int(l.sock), buf[:n], unix.PktInfo6(&client.at), to, unix.MSG_DONTWAIT)
		}
		r.mu.Unlock()
	}

	r.mu.Lock()
	if l.udp[client] == f {
		delete(l.udp, client)
	}
	r.mu.Unlock()
	r.forget(l, f.conn)
}
