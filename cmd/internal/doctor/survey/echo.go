package survey

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"net/netip"
	"time"

	"github.com/minictl/minictl/netdriver/probe"
)

// echoes asks a host for echoes (RFC 792, RFC 4443) by packets of several sizes in bytes, 0 being the smallest, and gives the sizes
// of those that it answers. Its kernel does, whatever becomes of its daemon.
func echoes(ctx context.Context, from, to netip.Addr, sizes []int) (answered []int) {
	network, request, reply, header := "ip4:icmp", byte(8), byte(0), 20
	if to.Is6() {
		network, request, reply, header = "ip6:ipv6-icmp", 128, 129, 40
	}

	var d net.Dialer
	if from.IsValid() {
		d.LocalAddr = &net.IPAddr{IP: from.AsSlice()}
	}

	conn, err := d.DialContext(ctx, network, to.String())
	if err != nil {
		return nil
	}
	defer conn.Close()

	c := conn.(*net.IPConn)
	if err := probe.Unfragmented(c, to.Is6()); err != nil {
		return nil
	}

	id := uint16(rand.Uint32())
	for _, size := range sizes {
		packet := make([]byte, max(8, size-header))
		packet[0] = request
		binary.BigEndian.PutUint16(packet[4:], id)
		binary.BigEndian.PutUint16(packet[6:], uint16(size)) // instead of a sequence's number
		binary.BigEndian.PutUint16(packet[2:], checksum(packet))
		_, _ = c.Write(packet) // one that does not leave is not answered
	}

	_ = c.SetReadDeadline(time.Now().Add(2 * roundTime))
	b := make([]byte, 1<<16)
	for len(answered) < len(sizes) {
		n, _, err := c.ReadFromIP(b)
		if err != nil {
			break
		}
		if n >= 8 && b[0] == reply && binary.BigEndian.Uint16(b[4:]) == id {
			answered = append(answered, int(binary.BigEndian.Uint16(b[6:])))
		}
	}
	return answered
}

// checksum is the Internet's (RFC 1071). The kernel writes that of IPv6 itself.
func checksum(b []byte) uint16 {
	sum := uint32(0)
	for i := 0; i < len(b); i += 2 {
		word := uint32(b[i]) << 8
		if i+1 < len(b) {
			word |= uint32(b[i+1])
		}
		sum += word
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
