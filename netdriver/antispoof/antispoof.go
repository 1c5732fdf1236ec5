// Package antispoof drops frames with a spoofed source at a container's bridge port.
//
// A container with NET_RAW can forge frames, and one with NET_ADMIN can change its addresses. Its port is the last
// place where the host knows the true sender, so a BPF program checks frames there. The source must be the endpoint's
// own MAC and one of its own addresses, in IP, ARP and neighbour discovery. Other protocols, VLAN tags, router
// advertisements and ICMPv6 redirects are dropped.
//
// The program also delivers frames addressed to the host directly, bypassing the bridge. With br_netfilter, a packet
// that DNAT sends back to the same bridge is bridged instead of routed, and would never reach an isolated port or the
// port that it came from. The bypass lets containers reach their own and their neighbours' published ports.
//
// The program is a classifier (cls_bpf, direct action) on the port's clsact qdisc. It is removed with the port, and
// `nft flush ruleset` does not affect it.
package antispoof

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/cilium/ebpf/asm"
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver/bpf"
	"github.com/minictl/minictl/netdriver/nl"
)

// Option is the network option that enables the guard, which is this package's BPF program; the default is true.
// Turning it off lets a container act as a router or hold a floating address.
const Option = "io.minictl.port_security"

// Off reports whether options disable the guard. It returns ErrInvalidArgument for a malformed value.
func Off(options map[string]string) (bool, error) {
	text, given := options[Option]
	if !given {
		return false, nil
	}
	on, err := strconv.ParseBool(text)
	if err != nil {
		return false, fmt.Errorf("option %s: %q is not true or false: %w", Option, text, errdefs.ErrInvalidArgument)
	}
	return !on, nil
}

// Spec lists the sources allowed on a port. If Addresses is empty, only the MAC is checked.
type Spec struct {
	MAC       net.HardwareAddr
	Addresses []netip.Addr
	Host      Host
	// Answers, if not empty, makes the endpoint passive: it can accept connections on these TCP ports, but cannot open
	// any. All IP traffic other than TCP over IPv4 is dropped.
	Answers []uint16
}

// Host identifies the bridge device as the host's interface. It is zero if the host does not use the bridge.
type Host struct {
	Index int
	MAC   net.HardwareAddr
}

// sorted returns the spec with its valid addresses in order.
func (s Spec) sorted() Spec {
	s.Addresses = slices.DeleteFunc(slices.Clone(s.Addresses), func(a netip.Addr) bool { return !a.IsValid() })
	slices.SortFunc(s.Addresses, netip.Addr.Compare)
	return s
}

// name encodes the spec as the filter's name, which `tc filter show dev PORT ingress` prints.
func (s Spec) name() string {
	var b strings.Builder
	b.WriteString("minictl " + s.MAC.String())
	for _, a := range s.Addresses {
		b.WriteString(" " + a.String())
	}
	if s.Host.Index != 0 {
		b.WriteString(" host " + s.Host.MAC.String())
	}
	if len(s.Answers) > 0 { // a long list would not fit
		fmt.Fprintf(&b, " answers %08x", crc32.ChecksumIEEE(fmt.Append(nil, s.Answers)))
	}
	return b.String()
}

// Set installs the guard on a port. It does nothing if the port is already guarded with the same spec.
func Set(c *nl.Conn, index int, s Spec) error {
	if have, err := c.Filter(index, nl.GuardFilter); err != nil || have == s.sorted().name() {
		return err
	}
	return Replace(c, index, s)
}

// Replace installs the guard on a port, replacing any existing guard.
func Replace(c *nl.Conn, index int, s Spec) error {
	if len(s.MAC) != macLen {
		return fmt.Errorf("guard port: MAC %q: %w", s.MAC, errdefs.ErrInvalidArgument)
	}

	s = s.sorted()
	prog, err := bpf.Classifier("minictl_guard", program(s))
	if err != nil {
		return fmt.Errorf("guard port against forged sources: %w; a network with -o %s=false does without", err, Option)
	}
	defer prog.Close() // the filter keeps a reference
	return c.SetFilter(index, nl.GuardFilter, prog.FD(), s.name())
}

// Clear removes a port's guard, if any.
func Clear(c *nl.Conn, index int) error { return c.RemoveFilter(index, nl.GuardFilter) }

// ingress is BPF_F_INGRESS, which makes bpf_redirect deliver a packet as if the link had received it.
const ingress = 1

// Stack offsets of the headers that the program copies. They are chosen so that every compared field is aligned.
const (
	frame     = -18 // the Ethernet header: destination, source, type
	frameSrc  = frame + macLen
	frameType = frameSrc + macLen
	packet    = -64 // the ARP, IP or ICMPv6 header
	vlanAt    = 20  // __sk_buff.vlan_present
	macLen    = 6
	frameLen  = 14
)

// program assembles the classifier for a spec. It treats truncated frames as spoofed. A jump to the label "pass"
// accepts the frame, and a jump to "shot" drops it (TC_ACT_SHOT). R6 holds the __sk_buff throughout.
func program(s Spec) asm.Instructions {
	var v4, v6 []netip.Addr
	for _, a := range s.Addresses {
		if a = a.Unmap().WithZone(""); a.Is4() {
			v4 = append(v4, a)
		} else if len(s.Answers) == 0 { // a passive endpoint may not use IPv6
			v6 = append(v6, a)
		}
	}

	p := &writer{}
	p.Add(asm.Mov.Reg(asm.R6, asm.R1),
		asm.LoadMem(asm.R0, asm.R6, vlanAt, asm.Word), asm.JNE.Imm(asm.R0, 0, "shot"))
	p.read(0, frame, frameLen)
	p.JumpUnlessEqual(frameSrc, s.MAC, "shot")

	if len(s.Addresses) == 0 {
		p.end(s.Host)
		return p.Instructions
	}

	if len(v4) > 0 {
		p.JumpIfEqual(frameType, []byte{0x08, 0x06}, "arp")
		p.JumpIfEqual(frameType, []byte{0x08, 0x00}, "ipv4")
	}
	if len(v6) > 0 {
		p.JumpIfEqual(frameType, []byte{0x86, 0xdd}, "ipv6")
	}
	p.Add(asm.Ja.Label("shot"))

	if len(v4) > 0 {
		p.arp(s.MAC, v4)
		p.ipv4(v4, s.Answers)
	}
	if len(v6) > 0 {
		p.ipv6(append(v6, linkLocal(s.MAC)))
	}

	p.end(s.Host)
	return p.Instructions
}

// arp checks the sender's hardware and protocol addresses (RFC 826). It allows 0.0.0.0 for address probes (RFC 5227).
func (p *writer) arp(mac net.HardwareAddr, own []netip.Addr) {
	const length, sha, spa = 28, 8, 14 // the packet's size, and the offsets of the sender's MAC and IP address
	p.Label("arp")
	p.read(frameLen, packet, length)
	p.JumpUnlessEqual(packet, []byte{0, 1, 0x08, 0x00}, "shot") // Ethernet, IPv4
	p.JumpUnlessEqual(packet+4, []byte{macLen, 4}, "shot")      // the lengths of the two kinds of address
	p.JumpUnlessEqual(packet+sha, mac, "shot")
	p.oneOf(packet+spa, append(own, netip.IPv4Unspecified()))
}

// ipv4 checks the source address (RFC 791).
func (p *writer) ipv4(own []netip.Addr, answers []uint16) {
	const length, src = 20, 12
	p.Label("ipv4")
	if len(answers) > 0 {
		p.passive(answers)
	}

	p.read(frameLen, packet, length)
	p.oneOf(packet+src, own)
}

// passive drops non-TCP packets, SYNs, and SYN-ACKs from any source port that is not in ports (RFC 9293). Established
// connections therefore survive a change of ports. IP options and fragments are dropped: they could hide the TCP flags.
func (p *writer) passive(ports []uint16) {
	const (
		ipLen, fragment, protocol, tcp = 20, 6, 9, 6            // the IP header's size, two offsets, and TCP's number
		flags, syn, ack                = ipLen + 13, 0x02, 0x10 // the offset of the TCP flags, and two of their bits
		ipv4NoOptions                  = 0x45                   // version 4, and a header of 5 words
	)
	fragmentMask := int32(binary.NativeEndian.Uint16([]byte{0x3f, 0xff})) // "more fragments" and the fragment offset

	p.read(frameLen, packet, flags+1)
	p.Add(asm.LoadMem(asm.R0, asm.RFP, packet, asm.Byte), asm.JNE.Imm(asm.R0, ipv4NoOptions, "shot"),
		asm.LoadMem(asm.R0, asm.RFP, packet+protocol, asm.Byte), asm.JNE.Imm(asm.R0, tcp, "shot"),
		asm.LoadMem(asm.R0, asm.RFP, packet+fragment, asm.Half),
		asm.JSet.Imm(asm.R0, fragmentMask, "shot"),
		asm.LoadMem(asm.R0, asm.RFP, packet+flags, asm.Byte), asm.And.Imm(asm.R0, syn|ack),
		asm.JEq.Imm(asm.R0, syn, "shot"), asm.JNE.Imm(asm.R0, syn|ack, "answer"))

	for _, port := range ports {
		p.JumpIfEqual(packet+ipLen, binary.BigEndian.AppendUint16(nil, port), "answer")
	}
	p.Add(asm.Ja.Label("shot"))
	p.Label("answer")
}

// ipv6 checks the source address (RFC 8200) and the target of neighbour advertisements (RFC 4861). The unspecified
// source is allowed only with ICMPv6 or a hop-by-hop header. Extension headers could hide a neighbour discovery
// message, so they are dropped at its hop limit of 255.
func (p *writer) ipv6(own []netip.Addr) {
	const (
		length, next, hops, src = 40, 6, 7, 8 // the header's size; the offsets of next header, hop limit and source
		hopByHop, icmp          = 0, 58       // values of next header
		target, withTarget      = 8, 24       // where the target address begins and ends in a neighbour advertisement
	)

	p.Label("ipv6")
	p.read(frameLen, packet, length)
	p.Add(asm.LoadMem(asm.R7, asm.RFP, packet+next, asm.Byte))
	for i, a := range own {
		miss := fmt.Sprintf("not6 %d", i)
		p.JumpUnlessEqual(packet+src, a.AsSlice(), miss)
		p.Add(asm.Ja.Label("own6"))
		p.Label(miss)
	}

	p.JumpUnlessEqual(packet+src, make([]byte, 16), "shot")
	p.Add(asm.JEq.Imm(asm.R7, hopByHop, "own6"), asm.JNE.Imm(asm.R7, icmp, "shot"))

	p.Label("own6")
	p.Add(asm.JEq.Imm(asm.R7, icmp, "icmp6"),
		asm.LoadMem(asm.R0, asm.RFP, packet+hops, asm.Byte), asm.JNE.Imm(asm.R0, 255, "pass"))
	for _, extension := range []int32{hopByHop, 43, 44, 60} { // routing, fragment, destination options
		p.Add(asm.JEq.Imm(asm.R7, extension, "shot"))
	}
	p.Add(asm.Ja.Label("pass"))

	// These are the ICMPv6 types of a router advertisement, a neighbour advertisement and a redirect.
	const advertisement, neighbour, redirect = 134, 136, 137
	p.Label("icmp6")
	p.read(frameLen+length, packet, 1)
	p.Add(asm.LoadMem(asm.R0, asm.RFP, packet, asm.Byte),
		asm.JEq.Imm(asm.R0, advertisement, "shot"), asm.JEq.Imm(asm.R0, redirect, "shot"), asm.JNE.Imm(asm.R0, neighbour, "pass"))
	p.read(frameLen+length, packet, withTarget)
	p.oneOf(packet+target, own)
}

// linkLocal returns the link-local address that the kernel derives from a MAC (RFC 4291 appendix A).
func linkLocal(mac net.HardwareAddr) netip.Addr {
	return netip.AddrFrom16([16]byte{0xfe, 0x80, 8: mac[0] ^ 2, mac[1], mac[2], 0xff, 0xfe, mac[3], mac[4], mac[5]})
}

// writer assembles the guard.
type writer struct{ bpf.Writer }

// read copies bytes of the frame to the stack, and drops a frame that is too short.
func (p *writer) read(from int32, to int32, length int32) {
	p.Add(asm.Mov.Reg(asm.R1, asm.R6), asm.Mov.Imm(asm.R2, from),
		asm.Mov.Reg(asm.R3, asm.RFP), asm.Add.Imm(asm.R3, to), asm.Mov.Imm(asm.R4, length),
		asm.FnSkbLoadBytes.Call(), asm.JNE.Imm(asm.R0, 0, "shot"))
}

// oneOf passes the frame if the address at a stack offset is one of own, and drops it otherwise.
func (p *writer) oneOf(at int16, own []netip.Addr) {
	for _, a := range own {
		p.JumpIfEqual(at, a.AsSlice(), "pass")
	}
	p.Add(asm.Ja.Label("shot"))
}

// end adds the labels "pass" and "shot". An accepted frame for the host's MAC bypasses the bridge.
func (p *writer) end(host Host) {
	p.Label("pass")
	if host.Index != 0 {
		p.JumpUnlessEqual(frame, host.MAC, "bridge")
		p.Add(asm.Mov.Imm(asm.R1, int32(host.Index)), asm.Mov.Imm(asm.R2, ingress), asm.FnRedirect.Call(), asm.Return())
		p.Label("bridge")
	}
	p.Add(asm.Mov.Imm(asm.R0, bpf.Continue), asm.Return())
	p.Label("shot")
	p.Add(asm.Mov.Imm(asm.R0, bpf.Drop), asm.Return())
}
