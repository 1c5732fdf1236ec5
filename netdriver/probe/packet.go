// Package probe finds out what the way between two hosts carries: one end watches, the other sends it packets of several sizes.
//
// They are tunnels' packets (VXLAN, RFC 7348) of a network that does not exist, so that they meet the routes, the rules and
// the socket that containers' packets meet. The watcher sees each of them twice: where it comes in by the wire, before any
// rule, and behind the tunnel's socket. What is seen there only once was dropped by the watcher's own host.
package probe

import (
	"bytes"
	"encoding/binary"
	"net/netip"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// VNI is the network that probes belong to, below all that minictl gives to networks.
const VNI = 255

// Token tells one probe's packets from another's.
type Token [16]byte

// The parts of a packet, in bytes.
const (
	udpHeader      = 8
	tunnelHeader   = 8
	ethernetHeader = 14
	label          = len(Token{}) + 2 // the token and the packet's size
)

// etherType is what a standard leaves to experiments (IEEE 802, local experimental 1): no host answers it.
const etherType = 0x88b5

// ipHeader is the length of the outer one, without options.
func ipHeader(six bool) int {
	if six {
		return 40
	}
	return 20
}

// Smallest is the size of the smallest packet, the outer IP header included.
func Smallest(six bool) int { return ipHeader(six) + udpHeader + tunnelHeader + ethernetHeader + label }

// payload is what an outer UDP packet carries so that it has a size, with its IP header.
func payload(t Token, size int, six bool) []byte {
	size = max(size, Smallest(six))
	b := make([]byte, size-ipHeader(six)-udpHeader)
	b[0] = 0x08 // there is a VNI
	binary.BigEndian.PutUint32(b[4:], VNI<<8)

	frame := b[tunnelHeader:]
	copy(frame, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02, 0x42})
	binary.BigEndian.PutUint16(frame[12:], etherType)
	copy(frame[ethernetHeader:], t[:])
	binary.BigEndian.PutUint16(frame[ethernetHeader+len(t):], uint16(size))
	return b
}

// read finds the size of a probe in its inner frame.
func read(frame []byte, t Token) (size int, ok bool) {
	if len(frame) < ethernetHeader+label || !bytes.Equal(frame[ethernetHeader:ethernetHeader+len(t)], t[:]) {
		return 0, false
	}
	return int(binary.BigEndian.Uint16(frame[ethernetHeader+len(t):])), true
}

// outer takes an IP packet that fits the filter apart.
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

// filter lets probes alone pass to a socket that sees every IP packet of the host: nobody pays for the others.
func filter(port uint16, six bool) ([]bpf.RawInstruction, error) {
	vni := bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: VNI << 8, SkipTrue: 1}
	take, leave := bpf.RetConstant{Val: 1 << 16}, bpf.RetConstant{}
	if six {
		return bpf.Assemble([]bpf.Instruction{
			bpf.LoadAbsolute{Off: 6, Size: 1}, bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_UDP, SkipTrue: 5},
			bpf.LoadAbsolute{Off: 42, Size: 2}, bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(port), SkipTrue: 3},
			bpf.LoadAbsolute{Off: 52, Size: 4}, vni,
			take, leave,
		})
	}

	return bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: 9, Size: 1}, bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_UDP, SkipTrue: 8},
		bpf.LoadAbsolute{Off: 6, Size: 2}, bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: 0x1fff, SkipTrue: 6}, // the rest of a fragmented one
		bpf.LoadMemShift{Off: 0},
		bpf.LoadIndirect{Off: 2, Size: 2}, bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(port), SkipTrue: 3},
		bpf.LoadIndirect{Off: udpHeader + 4, Size: 4}, vni,
		take, leave,
	})
}
