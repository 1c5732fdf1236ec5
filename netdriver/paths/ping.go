package paths

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"

	"github.com/minictl/minictl/netdriver/nl"
)

// pinger sends ICMP echo requests to other hosts from the network namespace of the WireGuard tunnel. The peers' kernels
// answer, whether or not their daemons run.
type pinger struct {
	conn net.PacketConn
	id   int           // the echo identifier, which tells our replies from those to other programs
	done chan struct{} // closed when read has returned
}

// listen opens a pinger, which calls answered for each reply until it is closed.
func listen(namespace string, answered func(from netip.Addr, seq uint16)) (*pinger, error) {
	p := &pinger{id: rand.N(1 << 16), done: make(chan struct{})}

	err := nl.Enter(namespace, func() (err error) {
		p.conn, err = net.ListenPacket("ip4:icmp", "0.0.0.0")
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("ping in the tunnel: %w", err)
	}

	go p.read(answered)

	return p, nil
}

func (p *pinger) read(answered func(netip.Addr, uint16)) {
	defer close(p.done)

	buf := make([]byte, 128)
	for {
		n, from, err := p.conn.ReadFrom(buf)
		if err != nil { // the socket was closed: an unconnected socket reports no ICMP errors
			return
		}

		m, err := icmp.ParseMessage(ipv4.ICMPTypeEchoReply.Protocol(), buf[:n])
		if err != nil || m.Type != ipv4.ICMPTypeEchoReply {
			continue
		}

		if echo, ok := m.Body.(*icmp.Echo); ok && echo.ID == p.id {
			addr, _ := netip.AddrFromSlice(from.(*net.IPAddr).IP)
			answered(addr.Unmap(), uint16(echo.Seq))
		}
	}
}

// send ignores errors: a ping that cannot leave is lost like any other.
func (p *pinger) send(to netip.Addr, seq uint16) {
	b, _ := (&icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: p.id, Seq: int(seq)}}).Marshal(nil)

	// Pings that wait for a WireGuard handshake fill the socket's buffer, and must not block the pings to other peers.
	_ = p.conn.SetWriteDeadline(time.Now().Add(10 * time.Millisecond))
	_, _ = p.conn.WriteTo(b, &net.IPAddr{IP: to.AsSlice()})
}

func (p *pinger) close() {
	p.conn.Close()
	<-p.done
}
