// Package probe tests which packets get from one host to another. One host watches while the other sends.
//
// Probes are VXLAN packets (RFC 7348) with an unused VNI, so they meet the same routes, firewall rules and socket as
// container traffic. The watcher sees a probe twice: on the interface, before the firewall, and after decapsulation. A
// probe seen only on the interface was dropped by the watching host.
package probe

import (
	"bytes"
	"encoding/binary"
	"net/netip"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// vni is the VXLAN network identifier of probes. It is below the range that minictl assigns to networks.
const vni = 255

// Token identifies the packets of one series of probes.
type Token [16]byte

// The parts of a packet, in bytes.
const (
	udpHeader      = 8
	tunnelHeader   = 8
	ethernetHeader = 14
	label          = len(Token{}) + 2 // the token and the packet's size
)

// Offsets from the start of the UDP header. The VNI is the upper 24 bits of the word at vniAt.
const (
	dstPortAt = 2
	vniAt     = udpHeader + 4
)

// etherType is IEEE 802 local experimental 1, which no host responds to.
const etherType = 0x88b5

// ipHeader returns the length of an IP header without options.
func ipHeader(six bool) int {
	if six {
		return 40
	}
	return 20
}

// smallest returns the size of the smallest probe, including the outer IP header.
func smallest(six bool) int { return ipHeader(six) + udpHeader + tunnelHeader + ethernetHeader + label }

// payload returns the UDP payload of a probe whose size, including the outer IP header, is size.
func payload(t Token, size int, six bool) []byte {
	size = max(size, smallest(six))
	b := make([]byte, size-ipHeader(six)-udpHeader)
	b[0] = 0x08 // the VNI is valid
	binary.BigEndian.PutUint32(b[4:], vni<<8)

	// The inner Ethernet frame is a broadcast from a locally administered MAC address.
	frame := b[tunnelHeader:]
	copy(frame, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02, 0x42})
	binary.BigEndian.PutUint16(frame[12:], etherType)
	copy(frame[ethernetHeader:], t[:])
	binary.BigEndian.PutUint16(frame[ethernetHeader+len(t):], uint16(size))
	return b
}

// read returns the size recorded in a probe's inner frame, if the frame carries the token.
func read(frame []byte, t Token) (size int, ok bool) {
	if len(frame) < ethernetHeader+label || !bytes.Equal(frame[ethernetHeader:ethernetHeader+len(t)], t[:]) {
		return 0, false
	}
	return int(binary.BigEndian.Uint16(frame[ethernetHeader+len(t):])), true
}

// outer returns the source address and inner frame of a packet that passed the filter.
func outer(packet []byte) (from netip.Addr, frame []byte) {
	head := 0
	switch {
	case len(packet) >= 20 && packet[0]>>4 == 4:
		head = 4 * int(packet[0]&0xf)
		from = netip.AddrFrom4([4]byte(packet[12:16]))
	case len(packet) >= 40:
		head = 40
		from = netip.AddrFrom16([16]byte(packet[8:24]))
	}
	return from, packet[min(len(packet), head+udpHeader+tunnelHeader):]
}

// filter returns a socket filter that passes only probes, so that other traffic is not copied to user space.
func filter(port uint16, six bool) ([]bpf.RawInstruction, error) {
	const (
		ipv4FragmentAt, ipv4ProtocolAt = 6, 9
		ipv6NextHeaderAt, ipv6Len      = 6, 40
	)
	isProbe := bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: vni << 8, SkipTrue: 1}
	// A filter returns the number of bytes to keep. Every jump that is taken lands on leave, which drops the packet.
	take, leave := bpf.RetConstant{Val: 1 << 16}, bpf.RetConstant{}
	if six {
		return bpf.Assemble([]bpf.Instruction{
			bpf.LoadAbsolute{Off: ipv6NextHeaderAt, Size: 1},
			bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_UDP, SkipTrue: 5},
			bpf.LoadAbsolute{Off: ipv6Len + dstPortAt, Size: 2},
			bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(port), SkipTrue: 3},
			bpf.LoadAbsolute{Off: ipv6Len + vniAt, Size: 4}, isProbe,
			take, leave,
		})
	}

	return bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: ipv4ProtocolAt, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_UDP, SkipTrue: 8},
		bpf.LoadAbsolute{Off: ipv4FragmentAt, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: 0x1fff, SkipTrue: 6}, // not the first fragment
		// Make the indirect loads relative to the end of the IP header.
		bpf.LoadMemShift{Off: 0},
		bpf.LoadIndirect{Off: dstPortAt, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(port), SkipTrue: 3},
		bpf.LoadIndirect{Off: vniAt, Size: 4}, isProbe,
		take, leave,
	})
}
