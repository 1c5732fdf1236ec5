package survey

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/netdriver/probe"
)

// ping sends ICMP echo requests (RFC 792, RFC 4443) of the given sizes in bytes and returns the sizes that were
// answered. Size 0 means the smallest packet. The peer's kernel answers even if its daemon is down.
func ping(ctx context.Context, from, to netip.Addr, sizes []int) (answered []int) {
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

	id, b := uint16(rand.Uint32()), make([]byte, 1<<16)
	for range 2 { // a request may be lost, or a busy host may get to the replies only after its deadline
		for _, size := range sizes {
			if slices.Contains(answered, size) {
				continue
			}

			packet := make([]byte, max(8, size-header))
			packet[0] = request
			binary.BigEndian.PutUint16(packet[4:], id)
			binary.BigEndian.PutUint16(packet[6:], uint16(size))           // the sequence number carries the size
			binary.BigEndian.PutUint16(packet[2:], probe.Checksum(packet)) // the kernel overwrites it for IPv6
			_, _ = c.Write(packet)                                         // a failed send counts as unanswered
		}

		_ = c.SetReadDeadline(time.Now().Add(roundTime))
		for len(answered) < len(sizes) {
			n, _, err := c.ReadFromIP(b)
			if err != nil {
				break
			}

			size := int(binary.BigEndian.Uint16(b[6:]))
			if n >= 8 && b[0] == reply && binary.BigEndian.Uint16(b[4:]) == id && !slices.Contains(answered, size) {
				answered = append(answered, size)
			}
		}
	}
	return answered
}
