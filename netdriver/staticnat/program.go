package staticnat

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/bpf"
)

// direction describes the packets that one classifier translates.
type direction struct {
	from, to   Side
	isOutbound bool // the container has sent them
}

func (s Spec) outbound() direction { return direction{from: s.Inner, to: s.Outer, isOutbound: true} }
func (s Spec) inbound() direction  { return direction{from: s.Outer, to: s.Inner} }

func (d direction) has(f family) bool { return f.of(d.from).isValid() && f.of(d.to).isValid() }

// family is the layout of an IP header. Offsets are from the header's start.
type family struct {
	label               string
	etherType           uint16
	size                int32 // without options and extension headers
	source, destination int32
}

var (
	ipv4 = family{label: "ipv4", etherType: unix.ETH_P_IP, size: 20, source: 12, destination: 16}
	ipv6 = family{label: "ipv6", etherType: unix.ETH_P_IPV6, size: 40, source: 8, destination: 24}
)

func (f family) of(s Side) Addresses {
	if f == ipv4 {
		return s.IPv4
	}
	return s.IPv6
}

// replacement is one address to change in an IP header.
type replacement struct {
	offset   int32
	from, to netip.Addr
}

// replacements returns the changes of the container's and of the gateway's address. An ICMP error quotes the header of a
// packet that went the other way, so its fields are swapped.
func (d direction) replacements(f family, isQuoted bool) (container, gateway replacement) {
	container = replacement{offset: f.destination, from: f.of(d.from).Container, to: f.of(d.to).Container}
	gateway = replacement{offset: f.source, from: f.of(d.from).Gateway, to: f.of(d.to).Gateway}
	if d.isOutbound != isQuoted {
		container.offset, gateway.offset = gateway.offset, container.offset
	}
	return container, gateway
}

// checksumDifference returns what the replacement adds to a one's complement sum (RFC 1624).
func (r replacement) checksumDifference() int32 {
	from, to := r.from.AsSlice(), r.to.AsSlice()
	var sum uint32
	for i := 0; i < len(from); i += 2 {
		sum += uint32(^binary.NativeEndian.Uint16(from[i:])) + uint32(binary.NativeEndian.Uint16(to[i:]))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return int32(sum)
}

// The registers that keep their values across calls.
const (
	regPacket        = asm.R6 // struct __sk_buff
	regTransport     = asm.R7 // the offset of the header that follows IP's
	regChecksum      = asm.R8 // the offset of a checksum that covers the addresses, or 0
	regChecksumFlags = asm.R9 // for bpf_l4_csum_replace
)

// Stack offsets. They are chosen so that IP addresses are aligned.
const (
	stackFrame   = stackIP - ethernetSize // a copy of the Ethernet header
	stackIP      = -48                    // a copy of the IP header
	stackScratch = -80                    // room for 16 bytes
)

const (
	ethernetSize    = 14
	etherTypeOffset = 12
	ipv4Checksum    = 10 // its offset in the header
	icmpSize        = 8  // of the header, after which an error quotes a packet
)

// The labels of the exits.
const (
	redirect = "redirect" // the packet is translated
	ignore   = "ignore"   // the packet is unchanged, and takes the usual way
	drop     = "drop"     // the packet is truncated
)

// assembler writes the classifier of one direction.
type assembler struct {
	bpf.Writer
	direction
}

func assemble(d direction) asm.Instructions {
	a := &assembler{direction: d}
	receiver, nextMACs := d.from.MAC, slices.Concat(d.to.MAC, d.to.GatewayMAC)
	if d.isOutbound {
		receiver, nextMACs = d.from.GatewayMAC, slices.Concat(d.to.GatewayMAC, d.to.MAC)
	}

	a.Add(asm.Mov.Reg(regPacket, asm.R1), asm.Mov.Imm(asm.R2, 0))
	a.read(stackFrame, ethernetSize+ipv4.size, ignore)
	a.JumpUnlessEqual(stackFrame, receiver, ignore)

	families := slices.DeleteFunc([]family{ipv4, ipv6}, func(f family) bool { return !d.has(f) })
	for _, f := range families {
		a.JumpIfEqual(stackFrame+etherTypeOffset, binary.BigEndian.AppendUint16(nil, f.etherType), f.label)
	}
	a.Add(asm.Ja.Label(ignore))
	for _, f := range families {
		a.Label(f.label)
		a.translate(f)
	}

	a.Label(redirect)
	a.Add(asm.Mov.Imm(asm.R2, 0))
	a.write(nextMACs, 0)
	a.Add(asm.Mov.Imm(asm.R1, int32(d.to.Link)), asm.Mov.Imm(asm.R2, 0), asm.FnRedirectPeer.Call(), asm.Return())

	a.Label(ignore)
	a.Add(asm.Mov.Imm(asm.R0, bpf.Continue), asm.Return())
	a.Label(drop)
	a.Add(asm.Mov.Imm(asm.R0, bpf.Discard), asm.Return())
	return a.Instructions
}

// translate handles a packet of one family, and jumps to an exit.
func (a *assembler) translate(f family) {
	if f == ipv6 {
		a.Add(asm.Mov.Imm(asm.R2, ethernetSize))
		a.read(stackIP, f.size, ignore)
	}

	container, gateway := a.replacements(f, false)
	a.JumpUnlessEqual(stackIP+int16(container.offset), container.from.AsSlice(), ignore)

	addresses := a.NewLabel()
	a.Add(asm.Mov.Imm(regChecksum, 0), asm.Mov.Imm(regChecksumFlags, unix.BPF_F_PSEUDO_HDR))
	if f == ipv4 {
		a.findTransport4(addresses)
	} else {
		a.findTransport6(addresses)
	}
	a.examineTransport(f, addresses)

	a.Label(addresses)
	a.replace(f, container)
	a.JumpUnlessEqual(stackIP+int16(gateway.offset), gateway.from.AsSlice(), redirect)
	a.replace(f, gateway)
	a.Add(asm.Ja.Label(redirect))
}

// findTransport4 sets regTransport, and puts the protocol into R0. It jumps to noHeader for a fragment other than the first.
func (a *assembler) findTransport4(noHeader string) {
	const fragment, protocol = 6, 9 // offsets in the header (RFC 791)
	fragmentOffsetMask := int32(binary.NativeEndian.Uint16([]byte{0x1f, 0xff}))

	a.Add(asm.LoadMem(asm.R0, asm.RFP, stackIP+fragment, asm.Half), asm.JSet.Imm(asm.R0, fragmentOffsetMask, noHeader))

	// The lower half of the first byte is the header's length, in words of four bytes.
	a.Add(asm.LoadMem(regTransport, asm.RFP, stackIP, asm.Byte), asm.And.Imm(regTransport, 0x0f), asm.Mul.Imm(regTransport, 4))
	a.Add(asm.Add.Imm(regTransport, ethernetSize))
	a.Add(asm.LoadMem(asm.R0, asm.RFP, stackIP+protocol, asm.Byte))
}

// findTransport6 is findTransport4 for IPv6. It skips the extension headers (RFC 8200, section 4).
func (a *assembler) findTransport6(noHeader string) {
	const (
		nextHeader    = 6 // its offset in the IPv6 header
		maxExtensions = 5 // hop-by-hop, destination, routing, fragment, and destination again
	)
	fragmentOffsetMask := int32(binary.NativeEndian.Uint16([]byte{0xff, 0xf8}))
	found := a.NewLabel()

	a.Add(asm.Mov.Imm(regTransport, ethernetSize+ipv6.size), asm.LoadMem(asm.R0, asm.RFP, stackIP+nextHeader, asm.Byte))
	for range maxExtensions {
		options, skip := a.NewLabel(), a.NewLabel()
		for _, kind := range []int32{unix.IPPROTO_HOPOPTS, unix.IPPROTO_ROUTING, unix.IPPROTO_DSTOPTS} {
			a.Add(asm.JEq.Imm(asm.R0, kind, options))
		}
		a.Add(asm.JNE.Imm(asm.R0, unix.IPPROTO_FRAGMENT, found))

		a.readTransport(0, 4)
		a.Add(asm.LoadMem(asm.R0, asm.RFP, stackScratch+2, asm.Half), asm.JSet.Imm(asm.R0, fragmentOffsetMask, noHeader))
		a.Add(asm.Ja.Label(skip))

		// The second byte is the header's length after its first eight bytes, in words of eight bytes.
		a.Label(options)
		a.readTransport(0, 2)
		a.Add(asm.LoadMem(asm.R0, asm.RFP, stackScratch+1, asm.Byte), asm.Mul.Imm(asm.R0, 8), asm.Add.Reg(regTransport, asm.R0))

		a.Label(skip)
		a.Add(asm.Add.Imm(regTransport, 8), asm.LoadMem(asm.R0, asm.RFP, stackScratch, asm.Byte))
	}
	a.Label(found)
}

// examineTransport sets regChecksum for the protocol in R0, and translates what an ICMP error quotes. It then jumps to done.
func (a *assembler) examineTransport(f family, done string) {
	for _, p := range []struct{ protocol, checksum, flags int32 }{
		{protocol: unix.IPPROTO_TCP, checksum: 16},
		{protocol: unix.IPPROTO_UDP, checksum: 6, flags: unix.BPF_F_MARK_MANGLED_0}, // 0 means that there is no checksum
		{protocol: unix.IPPROTO_UDPLITE, checksum: 6, flags: unix.BPF_F_MARK_MANGLED_0},
		{protocol: unix.IPPROTO_DCCP, checksum: 6},
	} {
		other := a.NewLabel()
		a.Add(asm.JNE.Imm(asm.R0, p.protocol, other))
		a.Add(asm.Mov.Reg(regChecksum, regTransport), asm.Add.Imm(regChecksum, p.checksum), asm.Or.Imm(regChecksumFlags, p.flags))
		a.Add(asm.Ja.Label(done))
		a.Label(other)
	}

	if f == ipv4 {
		a.requireError4(done)
	} else {
		a.requireError6(done)
	}
	container, gateway := a.replacements(f, true)
	a.replaceQuoted(f, container)
	a.replaceQuoted(f, gateway)
	a.Add(asm.Ja.Label(done))
}

// requireError4 jumps to otherwise unless the packet is an ICMP error (RFC 792). R0 holds the protocol.
func (a *assembler) requireError4(otherwise string) {
	const unreachable, timeExceeded, parameterProblem = 3, 11, 12
	isError := a.NewLabel()

	a.Add(asm.JNE.Imm(asm.R0, unix.IPPROTO_ICMP, otherwise))
	a.readICMPType()
	a.Add(asm.JEq.Imm(asm.R0, unreachable, isError), asm.JEq.Imm(asm.R0, timeExceeded, isError))
	a.Add(asm.JNE.Imm(asm.R0, parameterProblem, otherwise))
	a.Label(isError)
}

// requireError6 is requireError4 for ICMPv6 (RFC 4443), whose checksum covers the addresses. It ignores neighbour
// discovery (RFC 4861), which must stay on its link.
func (a *assembler) requireError6(otherwise string) {
	const (
		checksum                      = 2 // its offset
		firstInformational            = 128
		firstDiscovery, lastDiscovery = 133, 137
	)
	isError := a.NewLabel()

	a.Add(asm.JNE.Imm(asm.R0, unix.IPPROTO_ICMPV6, otherwise))
	a.Add(asm.Mov.Reg(regChecksum, regTransport), asm.Add.Imm(regChecksum, checksum))
	a.readICMPType()
	a.Add(asm.JLT.Imm(asm.R0, firstInformational, isError))
	a.Add(asm.JLT.Imm(asm.R0, firstDiscovery, otherwise), asm.JGT.Imm(asm.R0, lastDiscovery, otherwise))
	a.Add(asm.Ja.Label(ignore))
	a.Label(isError)
}

func (a *assembler) readICMPType() {
	a.readTransport(0, 1)
	a.Add(asm.LoadMem(asm.R0, asm.RFP, stackScratch, asm.Byte))
}

// replace changes an address in the packet's own header, and the checksums that cover it.
func (a *assembler) replace(f family, r replacement) {
	a.Add(asm.Mov.Imm(asm.R2, ethernetSize+r.offset))
	if f == ipv4 {
		a.write(r.to.AsSlice(), 0)
		a.Add(asm.Mov.Imm(asm.R2, ethernetSize+ipv4Checksum), asm.Mov.Imm(asm.R5, 0))
		a.updateChecksum(asm.FnL3CsumReplace, r)
	} else {
		// A network card may have summed up the whole packet. In IPv6, no header checksum offsets the change of that sum.
		a.write(r.to.AsSlice(), unix.BPF_F_RECOMPUTE_CSUM)
	}

	done := a.NewLabel()
	a.Add(asm.JEq.Imm(regChecksum, 0, done))
	a.Add(asm.Mov.Reg(asm.R2, regChecksum), asm.Mov.Reg(asm.R5, regChecksumFlags))
	a.updateChecksum(asm.FnL4CsumReplace, r)
	a.Label(done)
}

// replaceQuoted changes an address in the header that an ICMP error quotes, if the header has it. Receivers do not verify
// the quoted transport checksum (RFC 5508, section 4.1), so that one stays.
func (a *assembler) replaceQuoted(f family, r replacement) {
	done := a.NewLabel()
	a.readTransport(icmpSize+r.offset, int32(r.from.BitLen()/8))
	a.JumpUnlessEqual(stackScratch, r.from.AsSlice(), done)

	a.pointAfterIP(icmpSize + r.offset)
	a.write(r.to.AsSlice(), 0)

	a.Add(asm.Mov.Imm(asm.R5, 0))
	if f == ipv4 {
		// The quoted header's checksum offsets the change, so ICMP's own checksum stays right.
		a.pointAfterIP(icmpSize + ipv4Checksum)
		a.updateChecksum(asm.FnL3CsumReplace, r)
	} else {
		a.Add(asm.Mov.Reg(asm.R2, regChecksum))
		a.updateChecksum(asm.FnL4CsumReplace, r)
	}
	a.Label(done)
}

// updateChecksum adjusts the checksum at the offset in R2. R5 holds the helper's flags.
func (a *assembler) updateChecksum(helper asm.BuiltinFunc, r replacement) {
	a.Add(asm.Mov.Reg(asm.R1, regPacket), asm.Mov.Imm(asm.R3, 0), asm.Mov.Imm(asm.R4, r.checksumDifference()))
	a.Add(helper.Call(), asm.JNE.Imm(asm.R0, 0, drop))
}

// pointAfterIP sets R2 to an offset from the start of the header that follows IP's.
func (a *assembler) pointAfterIP(offset int32) {
	a.Add(asm.Mov.Reg(asm.R2, regTransport), asm.Add.Imm(asm.R2, offset))
}

// readTransport copies bytes from the header that follows IP's to stackScratch.
func (a *assembler) readTransport(offset, length int32) {
	a.pointAfterIP(offset)
	a.read(stackScratch, length, drop)
}

// read copies bytes from the packet's offset in R2 to the stack. It jumps to tooShort if the packet ends before.
func (a *assembler) read(stackOffset, length int32, tooShort string) {
	a.Add(asm.Mov.Reg(asm.R1, regPacket), asm.Mov.Reg(asm.R3, asm.RFP), asm.Add.Imm(asm.R3, stackOffset), asm.Mov.Imm(asm.R4, length))
	a.Add(asm.FnSkbLoadBytes.Call(), asm.JNE.Imm(asm.R0, 0, tooShort))
}

// write stores bytes at the packet's offset in R2.
func (a *assembler) write(data []byte, flags int32) {
	a.Store(stackScratch, data)
	a.Add(asm.Mov.Reg(asm.R1, regPacket), asm.Mov.Reg(asm.R3, asm.RFP), asm.Add.Imm(asm.R3, stackScratch))
	a.Add(asm.Mov.Imm(asm.R4, int32(len(data))), asm.Mov.Imm(asm.R5, flags))
	a.Add(asm.FnSkbStoreBytes.Call(), asm.JNE.Imm(asm.R0, 0, drop))
}
