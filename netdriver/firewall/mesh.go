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

	"github.com/minictl/minictl/netdriver/nl"
)

// MeshMarks are the marks by which answers find their way back, one for each neighbour in the lower half; MeshMask is what of
// a mark says that it is one.
const (
	MeshMarks = 0x6d690000
	MeshMask  = 0xffff0000
)

// Mesh is the wish for the interface by which hosts hand each other the connections to ports that all of them have: see
// netdriver/mesh. Nothing else of the host is reached by it, and nothing goes out by it but what was translated.
type Mesh struct {
	Interface  string // empty: there is none
	MTU        int    // bytes
	Subnets    []netip.Prefix
	Neighbours []Neighbour
	Ports      []Spread
}

// Neighbour is another host on the mesh.
type Neighbour struct {
	MAC  net.HardwareAddr
	Mark uint32 // of the connections that it hands over, one of MeshMarks
	// Via are the addresses by which this host hands connections over to it, Own are its addresses elsewhere: it would take
	// a packet from one of them for a forgery, so that its own connections come back to it from this host's address.
	Via, Own []netip.Addr
}

// Spread is a port of every address of this host, with all that its connections are spread over.
type Spread struct {
	Proto   string // tcp, udp or sctp
	Port    uint16
	Targets []Share
	// Taken says that the host's own addresses have something else there: the port is open to the neighbours alone.
	Taken bool
}

// Share is where some of a port's connections go: as many as its weight says.
type Share struct {
	To     netip.AddrPort
	Weight int
}

// SetMesh states the mesh in place of what was stated before; the zero Mesh is none. UDP streams that went where none of
// their port's go any more are led anew with their next packet.
func (f *Firewall) SetMesh(ctx context.Context, m Mesh) error {
	for _, s := range m.Ports {
		if protocols[s.Proto] == 0 || s.Port == 0 {
			return fmt.Errorf("spread %s port %d: %w", s.Proto, s.Port, errdefs.ErrInvalidArgument)
		}
	}

	var before Mesh
	err := f.change(ctx, "spread ports over the hosts", func(w *wish) error {
		before = w.mesh
		delete(w.bridges, before.Interface)
		if w.mesh = m; m.Interface != "" {
			w.bridges[m.Interface] = Bridge{Interface: m.Interface, Subnets: m.Subnets}
		}
		return nil
	})
	if err != nil {
		return err
	}

	if stale := staleSpread(before.Ports, m.Ports); stale != nil {
		if _, err := nl.DeleteFlows(ctx, stale); err != nil {
			f.log.WarnContext(ctx, "stale UDP connections stay until they expire", "err", err)
		}
	}
	return nil
}

// staleSpread tells tracked UDP streams that go where their port does not lead any more; nil if no port has changed.
func staleSpread(before, after []Spread) func(nl.Flow) bool {
	targets := map[uint16][]netip.AddrPort{}
	for _, s := range slices.Concat(before, after) {
		same := func(o Spread) bool { return s.equal(o) }
		if s.Proto == "udp" && !(slices.ContainsFunc(before, same) && slices.ContainsFunc(after, same)) {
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

	return func(f nl.Flow) bool {
		now, changed := targets[f.Orig.Dst.Port()]
		passing := f.Reply.Src == f.Orig.Dst && f.Reply.Dst != f.Orig.Src
		return changed && f.Proto == protocols["udp"] && !passing && !slices.Contains(now, f.Reply.Src)
	}
}

func (m Mesh) equal(o Mesh) bool {
	return m.Interface == o.Interface && m.MTU == o.MTU && slices.Equal(m.Subnets, o.Subnets) &&
		slices.EqualFunc(m.Neighbours, o.Neighbours, Neighbour.equal) && slices.EqualFunc(m.Ports, o.Ports, Spread.equal)
}

func (n Neighbour) equal(o Neighbour) bool {
	return n.MAC.String() == o.MAC.String() && n.Mark == o.Mark && slices.Equal(n.Via, o.Via) && slices.Equal(n.Own, o.Own)
}

func (s Spread) equal(o Spread) bool {
	return s.Proto == o.Proto && s.Port == o.Port && s.Taken == o.Taken && slices.Equal(s.Targets, o.Targets)
}

// meshRules are what the mesh adds to the chains that judge and translate all bridges' packets; none without a mesh.
type meshRules struct {
	arriving, published              [][]expr.Any // before and after the host's other ports
	forward, toBridge, toHost, leave [][]expr.Any // before the others
}

// planMesh makes the mesh's own chains. What a neighbour hands over is known by its MAC until the connection is tracked, and
// by the connection's mark from then on: answers take the mark back before they are routed.
//
// The mark stands on the packet itself, as early as can be, for rules of others that ask whether the source would be reached
// by the interface that the packet came in by (firewalld's IPv6_rpfilter): with the mark it would.
func (l *layout) planMesh(t *nftables.Table, m Mesh, nats []nat) (r meshRules) {
	if m.Interface == "" {
		return r
	}

	from, to := ifaceIs(expr.MetaKeyIIFNAME, m.Interface), ifaceIs(expr.MetaKeyOIFNAME, m.Interface)
	hosts := l.set(&nftables.Set{Table: t, Name: "mesh_hosts", KeyType: nftables.TypeEtherAddr, IsMap: true, DataType: nftables.TypeMark,
		KeyByteOrder: binaryutil.BigEndian}, neighbourMarks(m.Neighbours))
	l.base(t, "mesh_arrive", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, *nftables.ChainPriorityRaw,
		rule(from, markBySender(hosts)))

	l.regular(t, "mesh_remember",
		rule(ctState(expr.CtStateBitNEW), markIs(0), drop()),
		rule(ctState(expr.CtStateBitNEW), []expr.Any{meta(expr.MetaKeyMARK, reg1), setConnectionMark()}),
		rule([]expr.Any{&expr.Immediate{Register: reg1, Data: native(0)}, setMark()}))

	l.base(t, "mesh_route", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, *nftables.ChainPriorityMangle,
		rule(from, []expr.Any{&expr.Verdict{Kind: expr.VerdictGoto, Chain: "mesh_remember"}}), takeMarkBack())

	// What the host itself says to a handed over connection, such as that a container is gone, takes the same way.
	l.base(t, "mesh_errors", nftables.ChainTypeRoute, nftables.ChainHookOutput, *nftables.ChainPriorityMangle, takeMarkBack())
	l.base(t, "mesh_size", nftables.ChainTypeFilter, nftables.ChainHookPostrouting, *nftables.ChainPriorityMangle,
		rule(nats[0].only(), to, segments(m.MTU-headers4)), rule(nats[1].only(), to, segments(m.MTU-headers6)))

	r.forward = [][]expr.Any{rule(from, noDNAT(), drop())}
	r.toBridge = [][]expr.Any{rule(from, to, drop())} // the neighbour has heard too late that there is nothing here
	r.toHost = [][]expr.Any{rule(from, nats[1].icmp(), ctState(expr.CtStateBitUNTRACKED), accept()), rule(from, drop())}
	r.leave = [][]expr.Any{rule(to, sourceIsLocal(), masquerade())}
	taken := l.set(&nftables.Set{Table: t, Name: "mesh_taken", Concatenation: true,
		KeyType: nftables.MustConcatSetType(nftables.TypeInetProto, nftables.TypeInetService)}, takenElements(m.Ports))
	for _, n := range nats {
		targets := l.set(&nftables.Set{Table: t, Name: "mesh_ports" + n.suffix, IsMap: true, Concatenation: true, Interval: true,
			KeyType:  nftables.MustConcatSetType(nftables.TypeInetProto, nftables.TypeInetService, nftables.TypeMark),
			DataType: nftables.MustConcatSetType(n.typ, nftables.TypeInetService)}, spreadElements(n.fam, m.Ports))
		own := l.set(&nftables.Set{Table: t, Name: "mesh_own" + n.suffix, Concatenation: true,
			KeyType: nftables.MustConcatSetType(n.typ, n.typ)}, ownElements(n.fam, m.Neighbours))
		r.arriving = append(r.arriving, rule(n.only(), from, keySlot(), n.dnat(targets)))
		r.published = append(r.published, rule(n.only(), local(), keyAny(), []expr.Any{notIn(taken)}, keySlot(), n.dnat(targets)))
		r.leave = append(r.leave,
			rule(n.only(), to, []expr.Any{n.load(n.dst, reg1), n.load(n.src, word0+n.size/4), in(own)}, masquerade()),
			rule(n.only(), to, []expr.Any{n.load(n.src, reg1), in(n.masquerade)}, masquerade()))
	}

	r.arriving = append(r.arriving, rule(from, accept()))
	return r
}

// Bytes of the headers of IP and TCP without options (RFC 791, RFC 8200, RFC 9293).
const headers4, headers6 = 40, 60

// slots are what a port's connections are divided into: a number that small numbers divide.
const slots = 240

// spreadElements give each target its run of slots.
func spreadElements(f fam, ports []Spread) []nftables.SetElement {
	var els []nftables.SetElement
	for _, p := range ports {
		var here []Share
		all := 0
		for _, t := range p.Targets {
			if t.To = netip.AddrPortFrom(t.To.Addr().Unmap(), t.To.Port()); f.holds(t.To.Addr()) && t.Weight > 0 {
				here, all = append(here, t), all+t.Weight
			}
		}

		slices.SortFunc(here, func(a, b Share) int { return a.To.Compare(b.To) })
		key := func(slot int) []byte {
			return slices.Concat(padded([]byte{protocols[p.Proto]}), padded(bePort(p.Port)), native(uint32(slot)))
		}
		for i, before := 0, 0; i < len(here); i++ {
			first := before * slots / all
			before += here[i].Weight
			if last := before*slots/all - 1; last >= first { // else there are more targets than slots
				els = append(els, nftables.SetElement{Key: key(first), KeyEnd: key(last),
					Val: slices.Concat(here[i].To.Addr().AsSlice(), padded(bePort(here[i].To.Port())))})
			}
		}
	}
	return els
}

func takenElements(ports []Spread) []nftables.SetElement {
	var els []nftables.SetElement
	for _, p := range ports {
		if p.Taken {
			els = append(els, nftables.SetElement{Key: slices.Concat(padded([]byte{protocols[p.Proto]}), padded(bePort(p.Port)))})
		}
	}
	return els
}

func neighbourMarks(neighbours []Neighbour) []nftables.SetElement {
	var els []nftables.SetElement
	for _, n := range neighbours {
		els = append(els, nftables.SetElement{Key: n.MAC, Val: native(n.Mark)})
	}
	return els
}

func ownElements(f fam, neighbours []Neighbour) []nftables.SetElement {
	var els []nftables.SetElement
	for _, n := range neighbours {
		for _, to := range sortedAddrs(n.Via) {
			for _, from := range sortedAddrs(n.Own) {
				if f.holds(to) && f.holds(from) {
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

// keySlot loads protocol . destination port . a slot by chance.
func keySlot() []expr.Any {
	return append(keyAny(), &expr.Numgen{Register: word0 + 2, Modulus: slots, Type: unix.NFT_NG_RANDOM})
}

// markBySender marks a packet by the MAC that it comes from.
func markBySender(hosts *nftables.Set) []expr.Any {
	const source, length = 6, 6 // of an Ethernet header
	return []expr.Any{
		meta(expr.MetaKeyIIFTYPE, reg1), equals(binary.NativeEndian.AppendUint16(nil, unix.ARPHRD_ETHER)...),
		&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseLLHeader, Offset: source, Len: length},
		&expr.Lookup{SourceRegister: reg1, DestRegister: reg1, IsDestRegSet: true, SetName: hosts.Name, SetID: hosts.ID},
		setMark(),
	}
}

func setMark() expr.Any {
	return &expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: reg1}
}

func setConnectionMark() expr.Any {
	return &expr.Ct{Key: expr.CtKeyMARK, SourceRegister: true, Register: reg1}
}

func markIs(mark uint32) []expr.Any {
	return []expr.Any{meta(expr.MetaKeyMARK, reg1), equals(native(mark)...)}
}

// takeMarkBack gives a packet the mark of its connection, if that is one of the mesh's.
func takeMarkBack() []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: reg1},
		&expr.Bitwise{SourceRegister: reg1, DestRegister: reg1, Len: 4, Mask: native(MeshMask), Xor: native(0)},
		equals(native(MeshMarks)...),
		&expr.Ct{Key: expr.CtKeyMARK, Register: reg1}, setMark(),
	}
}

func sourceIsLocal() []expr.Any {
	return []expr.Any{&expr.Fib{Register: reg1, ResultADDRTYPE: true, FlagSADDR: true}, equals(native(unix.RTN_LOCAL)...)}
}

// segments has a connection that begins agree on segments of that size at most (RFC 9293 section 3.7.1). The kernel never
// makes the number larger.
func segments(size int) []expr.Any {
	const flags, synRst, syn, maxseg, at, length = 13, 0x06, 0x02, 2, 2, 2
	return []expr.Any{
		meta(expr.MetaKeyL4PROTO, reg1), equals(unix.IPPROTO_TCP),
		&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseTransportHeader, Offset: flags, Len: 1},
		&expr.Bitwise{SourceRegister: reg1, DestRegister: reg1, Len: 1, Mask: []byte{synRst}, Xor: []byte{0}}, equals(syn),
		&expr.Immediate{Register: reg1, Data: bePort(uint16(max(size, 536)))},
		&expr.Exthdr{SourceRegister: reg1, Type: maxseg, Offset: at, Len: length, Op: expr.ExthdrOpTcpopt},
	}
}
