package probe

import (
	"bytes"
	"encoding/binary"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// Offload is work on a packet that the kernel leaves to the network card. Some cards and hypervisors get it wrong for
// encapsulated packets. Pings use no offload, so they keep working while TCP fails.
type Offload uint8

// The offloads that a probe can depend on. The values are sent between hosts.
const (
	NoOffload           Offload = iota
	ChecksumOffload             // filling in the inner TCP checksum
	SegmentationOffload         // cutting a large TCP packet into segments
)

// An offload probe is a test packet that one host sends to another through VXLAN, and that arrives intact only if the
// offload works. It is a TCP packet over IPv4 whose payload ends in a trailer. The Token in the trailer tells the
// receiver which test the packet belongs to. Sizes are in bytes.
const (
	innerIPHeader = 20
	tcpHeader     = 20
	tcpChecksumAt = 16
	trailer       = len(Token{}) + 2 // the token, the Offload and padding
	segmentSize   = 400              // fits any path
	segments      = 5
)

// Offsets in the inner IPv4 header.
const innerLengthAt, innerChecksumAt, innerAddressesAt = 2, 10, 12

// offloadFrame returns an Ethernet frame behind a virtio_net_hdr that requests the offload (packet(7),
// PACKET_VNET_HDR). The kernel then treats it like a packet from a container's TCP socket.
func offloadFrame(dst nl.HardwareAddr, t Token, o Offload) []byte {
	const tcpAt = ethernetHeader + innerIPHeader
	const vnetHeaderLen, etherTypeAt = 10, 12

	vnet, size := make([]byte, vnetHeaderLen), trailer
	vnet[0] = unix.VIRTIO_NET_HDR_F_NEEDS_CSUM
	binary.NativeEndian.PutUint16(vnet[2:], tcpAt+tcpHeader) // hdr_len
	binary.NativeEndian.PutUint16(vnet[6:], tcpAt)           // csum_start
	binary.NativeEndian.PutUint16(vnet[8:], tcpChecksumAt)   // csum_offset
	if o == SegmentationOffload {
		vnet[1], size = unix.VIRTIO_NET_HDR_GSO_TCPV4, segments*segmentSize
		binary.NativeEndian.PutUint16(vnet[4:], segmentSize) // gso_size
	}

	frame := make([]byte, tcpAt+tcpHeader+size)
	copy(frame, dst[:])
	// The source is a locally administered MAC address.
	copy(frame[len(dst):], []byte{0x02, 0x42})
	binary.BigEndian.PutUint16(frame[etherTypeAt:], unix.ETH_P_IP)
	copy(frame[len(frame)-trailer:], append(t[:], byte(o)))

	// The addresses are from TEST-NET-1. The receiving namespace has no address and no route, so nothing replies.
	ip := frame[ethernetHeader:]
	ip[0] = 0x45 // version and header length
	ip[6] = 0x40 // don't fragment
	ip[8] = 64   // TTL
	ip[9] = unix.IPPROTO_TCP
	binary.BigEndian.PutUint16(ip[innerLengthAt:], uint16(len(ip)))
	copy(ip[innerAddressesAt:], []byte{192, 0, 2, 1, 192, 0, 2, 2})
	binary.BigEndian.PutUint16(ip[innerChecksumAt:], Checksum(ip[:innerIPHeader]))

	// The card expects the sum of the pseudo header in the checksum field.
	tcp := frame[tcpAt:]
	tcp[1], tcp[3] = 9, 9        // from and to the discard port
	tcp[12] = tcpHeader / 4 << 4 // header length in words
	tcp[13] = 0x18               // PSH and ACK
	binary.BigEndian.PutUint16(tcp[tcpChecksumAt:], ^Checksum(pseudoHeader(ip)))
	return append(vnet, frame...)
}

// readOffload reports whether a decapsulated IP packet is an intact offload probe, or its last segment, and of which
// kind. It verifies the TCP checksum unless trusted is set, which means that the kernel would not verify it either.
func readOffload(ip []byte, t Token, trusted bool) (Offload, bool) {
	if len(ip) < innerIPHeader+tcpHeader+trailer || int(binary.BigEndian.Uint16(ip[innerLengthAt:])) != len(ip) {
		return NoOffload, false
	}

	kind, ours := bytes.CutPrefix(ip[len(ip)-trailer:], t[:])
	if !ours || Checksum(ip[:innerIPHeader]) != 0 {
		return NoOffload, false
	}
	return Offload(kind[0]), trusted || Checksum(append(pseudoHeader(ip), ip[innerIPHeader:]...)) == 0
}

// pseudoHeader returns the part of an IPv4 packet that the TCP checksum covers (RFC 9293, 3.1).
func pseudoHeader(ip []byte) []byte {
	header := slices.Concat(ip[innerAddressesAt:innerIPHeader], []byte{0, unix.IPPROTO_TCP})
	return binary.BigEndian.AppendUint16(header, uint16(len(ip)-innerIPHeader))
}

// Checksum returns the Internet checksum of b (RFC 1071).
func Checksum(b []byte) uint16 {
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
