package fastpath

import (
	"encoding/binary"
	"math"
	"net"
	"net/netip"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/bpf"
	"github.com/minictl/minictl/netdriver/nl"
)

// This file assembles the BPF programs that carry overlay packets. A packet passes encapsulate and transmit on the
// sending host, and decapsulate and deliver on the receiving host. Between each pair it crosses an uplink, the veth
// pair between its network's namespace and the host's.
//
// The programs bypass the firewall, so the hosts (peers) test it with probes, which are empty VXLAN packets sent
// through the kernel. A peer whose probe arrives gets a lease: an expiry time and the path's MTU. A route is a lease
// together with the MAC addresses for reaching the peer. Both are entries of BPF maps.
//
// The programs work on a copy of the headers on their stack. Constants such as outerIP and innerType are positions,
// byte offsets in a VXLAN packet. If the condition of a require method fails, the program jumps to the label miss, and
// returns the verdict given to finish. The verdict bpf.Continue leaves the packet to the kernel.
//
// requireBytes and writeBytes copy between the packet's first bytes and a range of positions on the stack. So a frame
// without outer headers is copied to innerEthernet, where it would be in a VXLAN packet.

// Flags of bpf_skb_adjust_room (linux/bpf.h).
const (
	keepSegmentSize = 1 << 0
	inIPv4          = 1 << 1
	inUDP           = 1 << 4
	keepChecksum    = 1 << 5
	withEthernet    = 1<<6 | ethernetSize<<56
)

const (
	plainIPv4 = 0x45 // the first byte of a header without options
	hasVNI    = 0x08 // VXLAN's only flag
)

func typeIPv4() []byte { return binary.BigEndian.AppendUint16(nil, unix.ETH_P_IP) }

// programs assembles the programs for one end of the tunnels.
type programs struct {
	tables
	self netip.AddrPort
}

// encapsulate runs on a container's bridge port, after the anti-spoofing filter. It adds the outer headers to a frame
// for another host, and redirects the packet to the uplink.
func (p programs) encapsulate(vni uint32, uplink int) asm.Instructions {
	a := newAssembler()
	a.requireZero(skbHasVLAN)
	a.requireBytes(innerEthernet, innerIP)
	a.requireEqual(innerType, typeIPv4()...)
	a.set(outerType, p.headers(vni)[outerType:])
	// Find the destination's host. The key is the VNI together with the inner destination MAC, which follows it.
	a.requireEntry(regEntry, p.remote, vxlanVNI)
	a.copyFrom(outerDestination, regEntry, 0, net.IPv4len)
	p.requireRoute(a, outerDestination)
	a.requireFit()

	// The offset outerType serves as a length: that of the two MAC addresses before it.
	a.copyFrom(outerEthernet, regRoute, routeMACs, outerType)
	a.setLength(outerLength, overhead-outerIP)
	a.setLength(udpLength, overhead-udpSourcePort)
	a.setSourcePort()
	a.add(asm.FnGetPrandomU32.Call(), store(outerID, asm.R0, asm.Half)) // routers may fragment the packet, as they may the kernel's
	a.setChecksum()

	a.requireResize(overhead, keepSegmentSize|inIPv4|inUDP|withEthernet)
	a.writeBytes(outerEthernet, innerIP)
	a.add(asm.Mov.Imm(asm.R1, int32(uplink)))
	a.redirect(asm.FnRedirectPeer)
	return a.finish(bpf.Continue)
}

// headers returns a template of the outer headers, with the fields that are the same for all packets of a network.
func (p programs) headers(vni uint32) []byte {
	const outerTTL, defaultTTL = outerProtocol - 1, 64
	word := wireVNI(vni)

	h := make([]byte, overhead)
	copy(h[outerType:], typeIPv4())
	h[outerIP] = plainIPv4
	h[outerTTL] = defaultTTL
	h[outerProtocol] = unix.IPPROTO_UDP
	copy(h[outerSource:], p.self.Addr().AsSlice())
	binary.BigEndian.PutUint16(h[udpPort:], p.self.Port())
	h[vxlanFlags] = hasVNI
	copy(h[vxlanVNI:], word[:])
	return h
}

// requireRoute points regRoute to the route of the peer address at a stack position. An expired lease is a miss.
func (p programs) requireRoute(a *assembler, peer int16) {
	a.requireEntry(regRoute, p.routes, peer)
	a.add(asm.FnKtimeGetCoarseNs.Call(), asm.LoadMem(asm.R1, regRoute, leaseUntil, asm.DWord), asm.JGE.Reg(asm.R0, asm.R1, miss))
}

// requireFit leaves a packet that is too large for the path to the kernel, which fragments it or tells its sender.
func (a *assembler) requireFit() {
	a.add(asm.LoadMem(regLength, regPacket, skbLength, asm.Word), asm.JGT.Imm(regLength, math.MaxUint16-overhead, miss))
	a.add(asm.LoadMem(asm.R0, regPacket, skbSegmentSize, asm.Word), asm.JEq.Imm(asm.R0, 0, "sized"))

	// The packet will be segmented, so compute the size of one TCP segment. The upper four bits at innerTCPOffset are
	// the TCP header's length in 32-bit words.
	a.requireBytes(innerEthernet, innerTCPOffset+1)
	a.requireEqual(innerIP, plainIPv4)
	a.requireEqual(innerProtocol, unix.IPPROTO_TCP)
	a.add(load(regLength, innerTCPOffset, asm.Byte), asm.RSh.Imm(regLength, 4), asm.Mul.Imm(regLength, 4))
	a.add(asm.LoadMem(asm.R0, regPacket, skbSegmentSize, asm.Word), asm.Add.Reg(regLength, asm.R0), asm.Add.Imm(regLength, ethernetSize+ipSize))

	a.add(asm.Add.Imm(regLength, overhead-outerIP).WithSymbol("sized"))
	a.add(asm.LoadMem(asm.R0, regRoute, leaseMTU, asm.Word), asm.JGT.Reg(regLength, asm.R0, miss))
}

// setLength writes the frame's length plus that of some headers.
func (a *assembler) setLength(position int16, headers int32) {
	a.add(asm.LoadMem(asm.R0, regPacket, skbLength, asm.Word), asm.Add.Imm(asm.R0, headers))
	a.add(asm.HostTo(asm.BE, asm.R0, asm.Half), store(position, asm.R0, asm.Half))
}

// setSourcePort gives each flow a port from 32768 to 49151, so that cards and routers spread the flows.
func (a *assembler) setSourcePort() {
	const firstPort, ports = 1 << 15, 1 << 14
	a.add(asm.Mov.Reg(asm.R1, regPacket), asm.FnGetHashRecalc.Call(), asm.And.Imm(asm.R0, ports-1), asm.Add.Imm(asm.R0, firstPort))
	a.add(asm.HostTo(asm.BE, asm.R0, asm.Half), store(udpSourcePort, asm.R0, asm.Half))
}

// setChecksum completes the outer IP header (RFC 1071).
func (a *assembler) setChecksum() {
	a.add(asm.Mov.Imm(asm.R0, 0))
	for position := int16(outerIP); position < udpSourcePort; position += 2 {
		a.add(load(asm.R1, position, asm.Half), asm.Add.Reg(asm.R0, asm.R1))
	}
	for range 2 { // adding the carry can carry again
		a.add(asm.Mov.Reg(asm.R1, asm.R0), asm.RSh.Imm(asm.R1, 16), asm.And.Imm(asm.R0, math.MaxUint16), asm.Add.Reg(asm.R0, asm.R1))
	}
	a.add(asm.Xor.Imm(asm.R0, math.MaxUint16), store(outerChecksum, asm.R0, asm.Half))
}

// transmit runs on the host's end of an uplink, and sends the packet through the host's interface.
func (programs) transmit(card int) asm.Instructions {
	a := newAssembler()
	a.add(asm.Mov.Imm(asm.R1, int32(card)))
	a.redirect(asm.FnRedirect)
	return a.code
}

// requireTunnelPacket reads the headers up to end. It requires an unfragmented VXLAN packet that has this host's
// address at the position self.
func (p programs) requireTunnelPacket(a *assembler, self, end int16) {
	const dontFragment = 0x40
	want := p.headers(0)

	a.requireZero(skbHasVLAN)
	a.requireBytes(outerEthernet, end)
	a.requireEqual(outerProtocol, unix.IPPROTO_UDP)
	a.requireEqual(udpPort, want[udpPort:udpLength]...)
	a.requireEqual(outerType, want[outerType:outerTOS]...)
	a.requireEqual(self, p.self.Addr().AsSlice()...)
	a.add(load(asm.R0, outerFragment, asm.Byte), asm.JSet.Imm(asm.R0, ^dontFragment, miss))
	a.requireEqual(outerFragment+1, 0)
	a.requireEqual(vxlanFlags, want[vxlanFlags:vxlanVNI]...)
}

// requireKnownSender requires that the inner source MAC is an endpoint of the sending host on this network. A lease
// covers all networks, but the firewall must still drop a host's packets for a network that is closed to that host.
func (p programs) requireKnownSender(a *assembler) {
	const vniSize, macSize = innerEthernet - vxlanVNI, innerType - innerSource
	a.copyFrom(scratch, asm.RFP, stackBase+vxlanVNI, vniSize)
	a.copyFrom(scratch+vniSize, asm.RFP, stackBase+innerSource, macSize)
	a.requireEntry(regEntry, p.remote, scratch)
	a.add(asm.LoadMem(asm.R0, regEntry, 0, asm.Word), load(asm.R1, outerSource, asm.Word), asm.JNE.Reg(asm.R0, asm.R1, miss))
}

// decapsulate runs on the host's interface. It strips the outer headers of a peer's packet for a container, and passes it to the uplink.
func (p programs) decapsulate() asm.Instructions {
	const congested = 0x03    // both bits of ECN, which the kernel copies to the inner header
	const oneChecksumLess = 2 // BPF_CSUM_LEVEL_DEC

	a := newAssembler()
	a.requireZero(skbType) // PACKET_HOST
	p.requireTunnelPacket(a, outerDestination, innerProtocol+1)
	a.requireEqual(innerType, typeIPv4()...)

	// The kernel must split a batch of UDP datagrams for their socket, and cannot once the tunnel's headers are gone.
	a.add(asm.LoadMem(asm.R0, regPacket, skbSegmentSize, asm.Word), asm.JEq.Imm(asm.R0, 0, "deliverable"))
	a.requireEqual(innerProtocol, unix.IPPROTO_TCP)

	a.add(load(asm.R0, outerTOS, asm.Byte).WithSymbol("deliverable"), asm.And.Imm(asm.R0, congested), asm.JEq.Imm(asm.R0, congested, miss))
	p.requireRoute(a, outerSource)
	p.requireKnownSender(a)
	a.requireEntry(regEntry, p.local, vxlanVNI)

	a.requireResize(-overhead, keepSegmentSize|keepChecksum)
	// The outer UDP header is gone, so the kernel must count one checksum less as verified.
	a.add(asm.Mov.Reg(asm.R1, regPacket), asm.Mov.Imm(asm.R2, oneChecksumLess), asm.FnCsumLevel.Call())
	a.writeBytes(innerEthernet, innerIP)
	a.add(asm.LoadMem(asm.R1, regEntry, localUplink, asm.Word))
	a.redirect(asm.FnRedirectPeer)
	return a.finish(bpf.Continue)
}

// deliver runs on the network's end of an uplink, and hands the frame to its container.
func (p programs) deliver(vni uint32) asm.Instructions {
	a := newAssembler()
	a.set(vxlanVNI, p.headers(vni)[vxlanVNI:])
	a.requireBytes(innerEthernet, innerIP)
	a.requireEntry(regEntry, p.local, vxlanVNI)
	a.add(asm.LoadMem(asm.R1, regEntry, localPort, asm.Word))
	a.redirect(asm.FnRedirectPeer)
	return a.finish(bpf.Discard)
}

// learn runs on the egress of the host's interface. A probe that gets there unchanged has passed routing, firewall and
// IPsec. The program then stores the peer's lease and the probe's MAC addresses as the peer's route.
func (p programs) learn() asm.Instructions {
	a := newAssembler()
	// A probe consists of only the outer headers, whose size is overhead.
	a.add(asm.LoadMem(asm.R0, regPacket, skbLength, asm.Word), asm.JNE.Imm(asm.R0, overhead, miss))
	p.requireTunnelPacket(a, outerSource, overhead)
	a.requireEqual(vxlanVNI, p.headers(probeVNI)[vxlanVNI:]...)
	a.requireEntry(regEntry, p.leases, outerDestination)

	// Build the route in the stack's scratch space. Two offsets serve as lengths: routeMACs is the size of a lease, and
	// outerType is the size of the two MAC addresses.
	a.copyFrom(scratch, regEntry, leaseUntil, routeMACs)
	a.copyFrom(scratch+routeMACs, asm.RFP, stackBase+outerEthernet, outerType)
	a.pointTo(asm.R2, outerDestination)
	a.pointTo(asm.R3, scratch)
	a.add(asm.LoadMapPtr(asm.R1, p.routes.FD()), asm.Mov.Imm(asm.R4, unix.BPF_ANY), asm.FnMapUpdateElem.Call())
	return a.finish(bpf.Continue)
}

// attach loads a program, and attaches it to links.
func attach(c *nl.Conn, which nl.Filter, code asm.Instructions, links ...int) error {
	if len(links) == 0 {
		return nil
	}
	program, err := bpf.Classifier("minictl_fast", code)
	if err != nil {
		return err
	}
	defer program.Close() // the filters keep references

	for _, link := range links {
		if err := c.SetFilter(link, which, program.FD(), "minictl fast path"); err != nil {
			return err
		}
	}
	return nil
}
