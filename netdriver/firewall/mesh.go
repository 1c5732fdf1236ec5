package firewall

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nft"
	"github.com/minictl/minictl/netdriver/nl"
)

// This file holds the packet rules of the routing mesh, which makes a published port answer on every host. A host
// without a container for the port forwards the connection to another host, a neighbour. It does so by DNAT to a
// transit address, which no interface holds and which a route leads to that neighbour.

// Netfilter marks (fwmark) route replies back to the neighbour that forwarded the connection. The bits of MeshMask say
// that a mark is ours, and the others identify the neighbour.
//
// Other programs act on single bits of a packet's mark, so our packet marks avoid their bits: 0xffff0000 (Calico),
// 0xff0000 (Tailscale), 0xc000 (Kubernetes) and 0x2000 (CNI's portmap). A connection's mark outlives the daemon, and
// must stay the same in all versions of minictl.
const (
	MeshMarks       = 0x6d690000 // of connections
	MeshPacketMarks = 0x00001000
	MeshMask        = 0xfffff000
)

// PacketMark returns the mark of the packets of a connection that a neighbour forwarded.
func PacketMark(connection uint32) uint32 { return connection&^MeshMask | MeshPacketMarks }

// Mesh describes the interface over which hosts forward connections to routing-mesh ports; see netdriver/mesh. The
// interface gives no other access to the host, and only translated packets leave through it.
type Mesh struct {
	Interface  string // empty if there is no mesh
	MTU        int    // bytes
	Subnets    []netip.Prefix
	Transit    []netip.Prefix // the ranges of the transit addresses; prefix lengths are multiples of 8
	Neighbours []Neighbour
	Ports      []MeshPort
}

// Neighbour is another host on the mesh.
type Neighbour struct {
	MAC  net.HardwareAddr
	Mark uint32 // marks the connections that it forwards here; see MeshMarks
	// Via lists the neighbour's transit addresses, and Own the addresses that its own connections come from. It would
	// drop a packet from one of its own addresses as spoofed, so its own connections are masqueraded when they are
	// forwarded back to it.
	Via, Own []netip.Addr
}

// MeshPort is a port published on every address of this host and balanced over Targets.
type MeshPort struct {
	Proto   string // tcp, udp or sctp
	Port    uint16
	Targets []Target
	// Taken means that something else uses the port on this host, so it serves only connections from neighbours.
	Taken bool
	// IPv6Only keeps the IPv4 Targets for neighbours, and for the relay of IPv6 clients; see RelayEntrance.
	IPv6Only bool
	// PrivateOnly is as in Port.
	PrivateOnly bool
}

// Target receives a share of a port's connections in proportion to its weight.
type Target struct {
	To     netip.AddrPort
	Weight int
}

// SetMesh replaces the mesh rules. The zero Mesh removes them. UDP flows to a removed target move to another target
// with their next packet.
func (f *Firewall) SetMesh(ctx context.Context, m Mesh) error {
	for _, s := range m.Ports {
		if protocols[s.Proto] == 0 || s.Port == 0 {
			return fmt.Errorf("spread %s port %d: %w", s.Proto, s.Port, errdefs.ErrInvalidArgument)
		}
	}

	var before Mesh
	err := f.change(ctx, "spread ports over the hosts", func(sp *spec) error {
		before = sp.mesh
		delete(sp.bridges, before.Interface)
		sp.mesh = m
		if m.Interface != "" {
			sp.bridges[m.Interface] = Bridge{Interface: m.Interface, Subnets: m.Subnets}
		}
		return nil
	})
	if err != nil {
		return err
	}

	if stale := staleMeshFlows(before.Ports, m.Ports, before.Transit); stale != nil {
		if _, err := nl.DeleteFlows(ctx, stale); err != nil {
			f.log.WarnContext(ctx, "stale UDP connections stay until they expire", "err", err)
		}
	}
	return nil
}

// staleMeshFlows returns a filter for UDP flows whose destination is no longer a target of their port. It returns nil
// if no UDP port changed. A flow that a neighbour forwarded is kept unless another local container can take it over.
// Otherwise the old container's remaining replies would count as a new flow, and go straight to the client.
func staleMeshFlows(before, after []MeshPort, transit []netip.Prefix) func(nl.Flow) bool {
	was, is := udpPorts(before), udpPorts(after)
	targets := map[uint16][]netip.AddrPort{}
	for _, s := range slices.Concat(before, after) {
		if !was[s.Port].equal(is[s.Port]) {
			targets[s.Port] = nil
		}
	}
	if len(targets) == 0 {
		return nil
	}

	for _, s := range after {
		if _, changed := targets[s.Port]; changed && s.Proto == "udp" {
			for _, t := range s.Targets {
				targets[s.Port] = append(targets[s.Port], t.To)
			}
		}
	}

	local := func(a netip.AddrPort) bool {
		return !slices.ContainsFunc(transit, func(p netip.Prefix) bool { return p.Contains(a.Addr()) })
	}

	return func(f nl.Flow) bool {
		now, changed := targets[f.Orig.Dst.Port()]
		if !local(f.Orig.Dst) && !slices.ContainsFunc(now, local) {
			return false
		}

		onlySNAT := f.Reply.Src == f.Orig.Dst && f.Reply.Dst != f.Orig.Src // an outbound flow to the same port number
		return changed && f.Proto == protocols["udp"] && !onlySNAT && !slices.Contains(now, f.Reply.Src)
	}
}

func udpPorts(ports []MeshPort) map[uint16]MeshPort {
	out := map[uint16]MeshPort{}
	for _, p := range ports {
		if p.Proto == "udp" {
			out[p.Port] = p
		}
	}
	return out
}

func (m Mesh) equal(o Mesh) bool {
	return m.Interface == o.Interface && m.MTU == o.MTU && slices.Equal(m.Subnets, o.Subnets) && slices.Equal(m.Transit, o.Transit) &&
		slices.EqualFunc(m.Neighbours, o.Neighbours, Neighbour.equal) && slices.EqualFunc(m.Ports, o.Ports, MeshPort.equal)
}

func (n Neighbour) equal(o Neighbour) bool {
	return n.MAC.String() == o.MAC.String() && n.Mark == o.Mark && slices.Equal(n.Via, o.Via) && slices.Equal(n.Own, o.Own)
}

func (s MeshPort) equal(o MeshPort) bool {
	return s.Proto == o.Proto && s.Port == o.Port && s.Taken == o.Taken && s.IPv6Only == o.IPv6Only && s.PrivateOnly == o.PrivateOnly &&
		slices.Equal(s.Targets, o.Targets)
}

// meshRules are the rules that the mesh adds to the chains shared by all bridges.
type meshRules struct {
	// arriving translates connections from neighbours, before the host's other published ports are looked up. published
	// translates connections from clients, after that lookup.
	arriving, published [][]expr.Any
	// These go at the start of the chains for forwarded packets, for packets to the host, and for source NAT.
	forward, toHost, leave [][]expr.Any
}

// planMesh adds the mesh's own chains. The source MAC of a connection's first packet identifies the neighbour that
// forwarded it. The neighbour's mark is saved on the connection and restored on its packets before they are routed.
// nats holds the sets of IPv4 at index 0, and of IPv6 at index 1.
//
// Incoming packets are marked as early as possible, so that they pass other programs' reverse path filters (firewalld's
// IPv6_rpfilter). VPNs overwrite marks at priority mangle, so the one that counts for routing is set after that.
func (l *layout) planMesh(t *nftables.Table, m Mesh, ifs interfaces, nats []nat) (r meshRules) {
	// If its mesh route is missing, a forwarded connection would take the host's default route, unencrypted. The rule
	// for replies is needed even without a mesh, because connections can outlive the mesh.
	dropUnlessToBridge := rule([]expr.Any{meta(expr.MetaKeyOIFNAME, reg1), notIn(ifs.bridges)}, drop())
	strayReply := rule(fromNeighbour(), isReply(), dropUnlessToBridge)
	r.forward = [][]expr.Any{strayReply}
	if m.Interface == "" {
		return r
	}

	from, to := ifaceIs(expr.MetaKeyIIFNAME, m.Interface), ifaceIs(expr.MetaKeyOIFNAME, m.Interface)
	hosts := l.set(&nftables.Set{Table: t, Name: "mesh_hosts", KeyType: nftables.TypeEtherAddr, IsMap: true, DataType: nftables.TypeMark,
		KeyByteOrder: binaryutil.BigEndian}, neighbourMarks(m.Neighbours))
	l.prerouting(t,
		rule(from, senderMark(hosts), []expr.Any{setMark(), meta(expr.MetaKeyMARK, reg1)}, setPacketMark())) // in two steps, for nft to list it

	// This chain clears the early packet mark and saves the sender's mark on a new connection. It drops a new
	// connection whose sender is not a known neighbour.
	l.regular(t, "mesh_remember",
		rule([]expr.Any{&expr.Immediate{Register: reg1, Data: nft.Native(0)}, setMark()}),
		rule(ctState(expr.CtStateBitNEW), senderMark(hosts), []expr.Any{setConnectionMark()}, verdict(expr.VerdictReturn)),
		rule(ctState(expr.CtStateBitNEW), drop()))

	afterMangle := *nftables.ChainPriorityMangle + 1
	l.base(t, "mesh_route", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, afterMangle,
		rule(from, jump("mesh_remember")), restoreMark())

	// The host's own ICMP errors take the same route if they are for the client, but not if they are for the container.
	l.base(t, "mesh_errors", nftables.ChainTypeRoute, nftables.ChainHookOutput, afterMangle, rule(isReply(), restoreMark()))

	leaving := [][]expr.Any{rule(nats[0].Match(), to, clampMSS(m.MTU-headers4)), rule(nats[1].Match(), to, clampMSS(m.MTU-headers6))}
	leaving = append(leaving, strayReply) // again, for the host's errors, which quote the client's data
	for _, p := range m.Transit {
		// Match only the original direction, because a client may be in the transit range too.
		leaving = append(leaving, rule(destinationIn(p), ctDNAT(), isOriginal(), dropUnlessToBridge))
	}
	l.base(t, "mesh_leave", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, *nftables.ChainPriorityMangle, leaving...)

	r.forward = append(r.forward,
		rule(from, noDNAT(), drop()),
		rule(from, to, drop()), // the neighbour does not know yet that the last local target is gone
	)
	// Only IPv6 neighbour discovery, which conntrack leaves untracked, may reach the host itself.
	r.toHost = [][]expr.Any{rule(from, nats[1].icmp(), ctState(expr.CtStateBitUNTRACKED), accept()), rule(from, drop())}
	r.leave = [][]expr.Any{rule(to, sourceIsLocal(), masquerade())}

	taken := l.set(&nftables.Set{Table: t, Name: "mesh_taken", Concatenation: true,
		KeyType: nftables.MustConcatSetType(nftables.TypeInetProto, nftables.TypeInetService)}, takenElements(m.Ports))
	singles, ranges := meshSpans(m.Ports) // consecutive ports with the same targets form a range
	fallbackPorts := outsideLongRanges(m.Ports, ranges)
	slot := nftables.MustConcatSetType(nftables.TypeInetProto, nftables.TypeInetService, nftables.TypeMark)

	r.published = l.ipv6OnlyRules(t, m.Ports, nats[0])
	for _, n := range nats {
		translate := func(key, dnat []expr.Any) {
			r.arriving = append(r.arriving, rule(n.Match(), from, key, dnat))
			r.published = append(r.published, rule(n.Match(), keyAny(), []expr.Any{notIn(taken)}, key, dnat))
		}

		targets := l.set(&nftables.Set{Table: t, Name: "mesh_ports" + n.Suffix, IsMap: true, Concatenation: true, Interval: true,
			KeyType: slot, DataType: nftables.MustConcatSetType(n.AddrType, nftables.TypeInetService)}, slotElements(n.fam, singles))
		translate(keySlot(), n.dnat(targets))
		if len(ranges) > 0 {
			translate(keySlot(), n.dnatKeepPort(l.set(&nftables.Set{Table: t, Name: "mesh_ranges" + n.Suffix, IsMap: true, Concatenation: true, Interval: true,
				KeyType: slot, DataType: n.AddrType}, slotElements(n.fam, ranges))))
		}

		// The maps above choose a target by a random number, the slot. Some kernels do not update maps with ranges
		// atomically, so a packet can miss all slots during a change: see mustNotBeFlushed. The fallback map has no
		// ranges, and so no such gap.
		fallbacks := l.set(&nftables.Set{Table: t, Name: "mesh_fallback" + n.Suffix, IsMap: true, Concatenation: true,
			KeyType: taken.KeyType, DataType: targets.DataType}, fallbackElements(n.fam, fallbackPorts))
		translate(keyAny(), n.dnat(fallbacks))

		// Masquerade the sources that the neighbour could not reply to: its own addresses, and the private subnets of
		// this host's containers.
		own := l.set(&nftables.Set{Table: t, Name: "mesh_own" + n.Suffix, Concatenation: true,
			KeyType: nftables.MustConcatSetType(n.AddrType, n.AddrType)}, ownElements(n.fam, m.Neighbours))
		r.leave = append(r.leave,
			rule(n.Match(), to, []expr.Any{n.Load(n.Dst, reg1), n.Load(n.Src, word0+n.AddrLen/4), in(own)}, masquerade()),
			rule(n.Match(), to, []expr.Any{n.Load(n.Src, reg1), in(n.masquerade)}, masquerade()))
	}

	r.arriving = append(r.arriving, rule(from, accept()))
	return r
}

// Combined size of the IP and TCP headers without options (RFC 791, RFC 8200, RFC 9293).
const headers4, headers6 = 40, 60

// slots is the number of buckets that a port's connections are divided into. It has many small divisors.
const slots = 240

// slotElements assigns each target a range of slots in proportion to its weight.
func slotElements(f fam, ports []meshSpan) []nftables.SetElement {
	var els []nftables.SetElement
	for _, p := range ports {
		here := p.targetsIn(f)
		all := 0
		for _, t := range here {
			all += t.Weight
		}

		key := func(port uint16, slot int) []byte {
			return slices.Concat(padded([]byte{protocols[p.Proto]}), padded(bePort(port)), nft.Native(uint32(slot)))
		}
		for i, before := 0, 0; i < len(here); i++ {
			first := before * slots / all
			before += here[i].Weight
			if last := before*slots/all - 1; last >= first { // else there are more targets than slots
				els = append(els, nftables.SetElement{Key: key(p.Port, first), KeyEnd: key(p.last, last), Val: p.value(here[i])})
			}
		}
	}
	return els
}

// fallbackElements maps each port to one of its targets.
func fallbackElements(f fam, ports []meshSpan) []nftables.SetElement {
	var els []nftables.SetElement
	for _, p := range ports {
		if targets := p.targetsIn(f); len(targets) > 0 {
			els = append(els, nftables.SetElement{Key: p.key(), Val: p.value(targets[0])})
		}
	}
	return els
}

// targetsIn returns the port's targets of one family that get connections, sorted by address.
func (s MeshPort) targetsIn(f fam) []Target {
	var targets []Target
	for _, t := range s.Targets {
		t.To = netip.AddrPortFrom(t.To.Addr().Unmap(), t.To.Port())
		if f.Contains(t.To.Addr()) && t.Weight > 0 {
			targets = append(targets, t)
		}
	}

	slices.SortFunc(targets, func(a, b Target) int { return a.To.Compare(b.To) })
	return targets
}

// key returns protocol . port, as keyAny loads it.
func (s MeshPort) key() []byte {
	return slices.Concat(padded([]byte{protocols[s.Proto]}), padded(bePort(s.Port)))
}

func takenElements(ports []MeshPort) []nftables.SetElement {
	var els []nftables.SetElement
	for _, p := range ports {
		if p.Taken {
			els = append(els, nftables.SetElement{Key: p.key()})
		}
	}
	return els
}

func neighbourMarks(neighbours []Neighbour) []nftables.SetElement {
	var els []nftables.SetElement
	for _, n := range neighbours {
		els = append(els, nftables.SetElement{Key: n.MAC, Val: nft.Native(n.Mark)})
	}
	return els
}

func ownElements(f fam, neighbours []Neighbour) []nftables.SetElement {
	var els []nftables.SetElement
	for _, n := range neighbours {
		for _, to := range sortedAddrs(n.Via) {
			for _, from := range sortedAddrs(n.Own) {
				if f.Contains(to) && f.Contains(from) {
					els = append(els, nftables.SetElement{Key: slices.Concat(to.AsSlice(), from.AsSlice())})
				}
			}
		}
	}
	return els
}

func ifaceIs(key expr.MetaKey, name string) []expr.Any {
	return []expr.Any{meta(key, reg1), equals(ifname(name)...)}
}

// keySlot loads protocol . destination port . random slot.
func keySlot() []expr.Any {
	return append(keyAny(), &expr.Numgen{Register: word0 + 2, Modulus: slots, Type: unix.NFT_NG_RANDOM})
}

// senderMark loads the mark of the neighbour with the packet's source MAC. Any other sender ends the rule.
func senderMark(hosts *nftables.Set) []expr.Any {
	const source, length = 6, 6 // of an Ethernet header
	return []expr.Any{
		meta(expr.MetaKeyIIFTYPE, reg1), equals(binary.NativeEndian.AppendUint16(nil, unix.ARPHRD_ETHER)...),
		&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseLLHeader, Offset: source, Len: length},
		nft.MapLookup(hosts),
	}
}

func setMark() expr.Any {
	return &expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: reg1}
}

func setConnectionMark() expr.Any {
	return &expr.Ct{Key: expr.CtKeyMARK, SourceRegister: true, Register: reg1}
}

// setPacketMark marks the packet with the PacketMark of the value that was loaded. The XOR replaces the bits of
// MeshMarks by the bits of MeshPacketMarks.
func setPacketMark() []expr.Any {
	all, flip := nft.Native(^uint32(0)), nft.Native(MeshMarks^MeshPacketMarks)
	return []expr.Any{&expr.Bitwise{SourceRegister: reg1, DestRegister: reg1, Len: 4, Mask: all, Xor: flip}, setMark()}
}

// restoreMark marks the packet if its connection has a mesh mark.
func restoreMark() []expr.Any {
	return rule(fromNeighbour(), []expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: reg1}}, setPacketMark())
}

// fromNeighbour matches the packets of connections that have a mesh mark.
func fromNeighbour() []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: reg1},
		&expr.Bitwise{SourceRegister: reg1, DestRegister: reg1, Len: 4, Mask: nft.Native(MeshMask), Xor: nft.Native(0)},
		equals(nft.Native(MeshMarks)...),
	}
}

// destinationIn matches packets for a prefix of whole bytes.
func destinationIn(p netip.Prefix) []expr.Any {
	f, length := nft.FamilyOf(p.Addr()), p.Bits()/8
	return append(f.Match(),
		&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseNetworkHeader, Offset: f.Dst, Len: uint32(length)},
		equals(p.Addr().AsSlice()[:length]...))
}

// isReply matches packets on their way to the side that opened the connection.
func isReply() []expr.Any {
	const reply = 1 // IP_CT_DIR_REPLY
	return []expr.Any{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: reg1}, equals(reply)}
}

// isOriginal matches packets from the side that opened the connection.
func isOriginal() []expr.Any {
	const original = 0 // IP_CT_DIR_ORIGINAL
	return []expr.Any{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: reg1}, equals(original)}
}

func sourceIsLocal() []expr.Any {
	return []expr.Any{&expr.Fib{Register: reg1, ResultADDRTYPE: true, FlagSADDR: true}, equals(nft.Native(unix.RTN_LOCAL)...)}
}

// clampMSS limits the maximum segment size in SYN packets (RFC 9293 section 3.7.1). The kernel never raises it.
func clampMSS(size int) []expr.Any {
	const (
		flags, synRst, syn = 13, 0x06, 0x02 // the offset of the TCP flags, and masks for them
		maxseg, at, length = 2, 2, 2        // the MSS option's kind, and the offset and size of its value
		minMSS             = 536
	)
	return []expr.Any{
		meta(expr.MetaKeyL4PROTO, reg1), equals(unix.IPPROTO_TCP),
		&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseTransportHeader, Offset: flags, Len: 1},
		&expr.Bitwise{SourceRegister: reg1, DestRegister: reg1, Len: 1, Mask: []byte{synRst}, Xor: []byte{0}}, equals(syn),
		&expr.Immediate{Register: reg1, Data: bePort(uint16(max(size, minMSS)))},
		&expr.Exthdr{SourceRegister: reg1, Type: maxseg, Offset: at, Len: length, Op: expr.ExthdrOpTcpopt},
	}
}
