package firewall

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// tableName is the name of our table in the host's namespace.
const tableName = "minictl"

// layout is the table's content in creation order. It is a pure function of the spec.
type layout struct {
	sets   []filledSet
	chains []filledChain
}

type filledSet struct {
	set      *nftables.Set
	elements []nftables.SetElement
}

type filledChain struct {
	chain *nftables.Chain
	rules [][]expr.Any
}

// plan returns the layout for a spec, or nil if no table is needed.
//
// One inet table serves both IP families, which share the interface sets and the forward chain. NAT chains in an inet
// table need Linux 5.2.
func plan(sp spec) *layout {
	if sp.empty() {
		return nil
	}

	l := &layout{}
	table := &nftables.Table{Name: tableName, Family: nftables.TableFamilyINet}
	var ifs interfaces
	if len(sp.bridges) > 0 {
		ifs = l.interfaceSets(table, sp.sortedBridges())
	}

	// The guard restricts the VXLAN port to the cluster's hosts. Its rules come first in the chains that it shares with
	// the bridges' rules, which could otherwise accept a packet before the guard sees it.
	if sp.guard.port != 0 {
		l.planGuard(table, sp.guard, sp.barred, ifs.bridges)
	}
	if len(sp.bridges) > 0 && sp.outsideBlocked {
		l.planOutsideBlock(table, ifs.bridges)
	}
	if len(sp.bridges) > 0 {
		l.planBridges(table, sp, ifs)
	}
	if sp.guardsMetadata() {
		l.planMetadata(table, sp.metadata, ifs.bridges)
	}
	if sp.transit.isDropped() {
		l.planTransit(table, sp)
	}
	return l
}

// Every base chain adds to the cost of each packet, so all rules for the same hook and priority share one chain.

func (l *layout) prerouting(t *nftables.Table, rules ...[]expr.Any) {
	l.base(t, "prerouting", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, *nftables.ChainPriorityRaw, rules...)
}

func (l *layout) input(t *nftables.Table, rules ...[]expr.Any) {
	l.base(t, "input", nftables.ChainTypeFilter, nftables.ChainHookInput, *nftables.ChainPriorityRaw, rules...)
}

func (l *layout) forward(t *nftables.Table, rules ...[]expr.Any) {
	l.base(t, "forward", nftables.ChainTypeFilter, nftables.ChainHookForward, *nftables.ChainPriorityFilter, rules...)
}

// interfaces holds the sets of interface names that the rules look up.
type interfaces struct {
	// bridges holds all our bridges, and internal the bridges of internal networks. icc pairs a bridge with itself if
	// its containers may reach each other. trusted pairs a host interface with a bridge whose published ports it may
	// reach at the containers' own addresses.
	bridges, internal, icc, trusted *nftables.Set

	anyInternal bool // if false, forwarding skips the set internal: even an empty set costs a lookup
}

// nat holds the sets and maps of one IP family.
type nat struct {
	fam
	masquerade           *nftables.Set // subnets that are masqueraded
	sources              *nftables.Set // maps a subnet to its fixed SNAT address
	neighbours           *nftables.Set // pairs of bridge and subnet, which identify hairpin traffic
	gateways             *nftables.Set // the host's addresses on the bridges
	reach                *nftables.Set // pairs of a bridge and a gateway that its containers may reach
	byAddr, rangesByAddr *nftables.Set // DNAT maps for ports published on one host address
	byPort, rangesByPort *nftables.Set // DNAT maps for ports published on all host addresses
	open, routed         *nftables.Set // bridges in the modes Unprotected and Routed
	direct               *nftables.Set // ports that are open at the containers' own addresses
	private              *nftables.Set // ports published on a loopback address; nil for IPv6
}

// planBridges adds the sets and chains for the bridges.
func (l *layout) planBridges(t *nftables.Table, sp spec, ifs interfaces) {
	var nats []nat // IPv4 at index 0, IPv6 at index 1
	for _, f := range families {
		nats = append(nats, l.natSets(t, f, sp))
	}

	// The routing mesh and the per-source limits on conntrack entries add their own chains, and return the rules that
	// belong in the chains below.
	mesh := l.planMesh(t, sp.mesh, ifs, nats)
	quotaFromBridge, quotaToBridge := l.planQuota(t, sp.quota, ifs.bridges)
	l.prerouting(t, loopbackRules(ifs, nats[0])...)

	l.regular(t, "to_ports", append(portRules(nats), mesh.published...)...)
	toPorts := rule(local(), jump("to_ports"))
	host := l.planHostNetworks(t, sp, ifs, nats)
	admit := l.planVisitors(t, sp, ifs)

	// A link-local client cannot be routed to a bridge. Its packets go to the socket that the daemon holds to reserve
	// the port.
	linkLocal := rule(nats[1].onLinkOnly(), accept())
	fromContainer := rule(iifIn(ifs.bridges), local(), goTo("to_ports"))
	l.base(t, "publish", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, *nftables.ChainPriorityNATDest,
		slices.Concat(quotaFromBridge, mesh.arriving, host.publish, [][]expr.Any{fromContainer, linkLocal, rule(local(), jump("from_visitor"))})...)

	// ::1 cannot be translated: IPv6 has no route_localnet, so the kernel drops replies to ::1 from a bridge. Such
	// packets go to that socket too.
	l.base(t, "publish_local", nftables.ChainTypeNAT, nftables.ChainHookOutput, *nftables.ChainPriorityNATDest,
		append([][]expr.Any{rule(nats[1].toLoopback6(), accept()), linkLocal, toPorts}, host.publishLocal...)...)

	l.regular(t, "to_bridge", slices.Concat(quotaToBridge, toBridgeRules(ifs, nats))...)
	l.forward(t, slices.Concat(mesh.forward, forwardRules(ifs, nats))...)
	l.regular(t, "from_bridge", slices.Concat(mesh.toHost, host.toHost, hostRules(ifs, nats))...)

	// Accept replies first: the host may have connected from any of its addresses.
	l.input(t, rule(established(), accept()), rule(iifIn(ifs.bridges), jump("from_bridge")))

	// Run after all of the host's own rules. That is also after IPVS, which balances connections of which it sees only one direction.
	l.base(t, "after_firewall", nftables.ChainTypeFilter, nftables.ChainHookInput, afterFirewallPriority, append(strayRules(), admit...)...)

	l.base(t, "leave", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, *nftables.ChainPriorityNATSource,
		slices.Concat(relaySourceRules(ifs), mesh.leave, host.leave, leaveRules(ifs, nats))...)
}

// portRules translates connections to published ports. A port bound to one address takes precedence over the same port on all.
func portRules(nats []nat) (rules [][]expr.Any) {
	for _, n := range nats {
		rules = append(rules,
			rule(n.Match(), n.keyAddr(), n.dnat(n.byAddr)),
			rule(n.Match(), n.keyAddr(), n.dnatKeepPort(n.rangesByAddr)),
			rule(n.Match(), keyAny(), n.dnat(n.byPort)),
			rule(n.Match(), keyAny(), n.dnatKeepPort(n.rangesByPort)))
	}
	return rules
}

// forwardRules filters forwarded packets. Invalid packets, such as the last one of an expired connection, are never
// translated. They are dropped if they would leak a container's private address.
func forwardRules(ifs interfaces, nats []nat) [][]expr.Any {
	var rules [][]expr.Any
	if ifs.anyInternal {
		rules = append(rules, rule(iifIn(ifs.internal), []expr.Any{meta(expr.MetaKeyOIFNAME, reg1), notIn(ifs.bridges)}, dropFor(dropIsolation)))
	}

	rules = append(rules, rule(established(), accept()), rule(oifIn(ifs.bridges), jump("to_bridge")))
	for _, n := range nats {
		rules = append(rules,
			rule(n.Match(), ctState(expr.CtStateBitINVALID), []expr.Any{n.Load(n.Src, reg1), in(n.masquerade)}, dropFor(dropInvalid)))
	}
	return rules
}

// strayRules keeps the host from resetting a container's connection. An out-of-window packet, such as a late
// retransmission, is not translated back, so it reaches the host, which would answer with a reset.
//
// Only protocols with resets are filtered. ICMP errors about tunnel packets are invalid too, since tunnels are
// untracked, but path MTU discovery needs them.
func strayRules() [][]expr.Any {
	var rules [][]expr.Any
	for _, proto := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_SCTP} {
		rules = append(rules,
			rule([]expr.Any{meta(expr.MetaKeyL4PROTO, reg1), equals(proto)}, ctState(expr.CtStateBitINVALID), dropFor(dropInvalid)))
	}
	return rules
}

// hostRules filters packets from containers to the host. An internal bridge reaches only its own gateway and IPv6
// neighbour discovery. Other bridges reach every host address except other bridges' gateways, where services meant only
// for those networks may listen.
func hostRules(ifs interfaces, nats []nat) [][]expr.Any {
	var rules [][]expr.Any
	for _, n := range nats {
		rules = append(rules, rule(n.Match(), []expr.Any{meta(expr.MetaKeyIIFNAME, reg1), n.Load(n.Dst, reg1+1), in(n.reach)}, accept()))
	}
	rules = append(rules,
		rule(iifIn(ifs.internal), nats[1].onLinkOnly(), accept()),
		rule(iifIn(ifs.internal), nats[1].multicast(), accept()),
		rule(iifIn(ifs.internal), dropFor(dropIsolation)))
	for _, n := range nats {
		rules = append(rules, rule(n.Match(), []expr.Any{n.Load(n.Dst, reg1), in(n.gateways)}, dropFor(dropIsolation)))
	}
	return rules
}

// loopbackRules keeps 127.0.0.0/8 private to the host.
//
// Bridges have route_localnet on, so that 127.0.0.1:PORT can reach a container. The first two rules stop containers
// from using that to reach the host's loopback services. The third protects ports published on loopback even if
// route_localnet is on for an uplink. It uses a set instead of the DNAT maps, because kernels before 6.5 cannot test
// membership in a map.
//
// Every packet passes these rules, so the cheapest and most selective match comes first.
func loopbackRules(ifs interfaces, v4 nat) [][]expr.Any {
	return [][]expr.Any{
		rule(v4.loopback(v4.Dst), iifIn(ifs.bridges), dropFor(dropLoopback)),
		rule(v4.loopback(v4.Src), iifIn(ifs.bridges), dropFor(dropLoopback)),
		rule(v4.loopback(v4.Dst), notLoopbackInterface(), v4.keyAddr(), []expr.Any{in(v4.private)}, dropFor(dropLoopback)),
	}
}

// toBridgeRules filters new connections forwarded to a bridge. Their DNAT status identifies those to published ports,
// so no rule per port is needed. A container's own address is unreachable from outside, unless the bridge's mode or a
// trusted interface allows it.
//
// A UDP flow without answers, such as logs or metrics, stays new. All its packets pass here, so they are spared needless look-ups.
func toBridgeRules(ifs interfaces, nats []nat) [][]expr.Any {
	icc, published := rule(pairIn(ifs.icc), accept()), rule(ctDNAT(), accept())

	rules := [][]expr.Any{published, icc}
	if ifs.anyInternal {
		rules = [][]expr.Any{icc, rule(iifIn(ifs.internal), dropFor(dropIsolation)), rule(oifIn(ifs.internal), dropFor(dropIsolation)), published}
	}

	for _, n := range nats {
		rules = append(rules,
			rule(n.Match(), oifIn(n.open), accept()),
			rule(oifIn(n.routed), n.icmp(), accept()),
			rule(n.Match(), oifIn(n.routed), n.keyAddr(), []expr.Any{in(n.direct)}, accept()),
			rule(n.Match(), pairIn(ifs.trusted), n.keyAddr(), []expr.Any{in(n.direct)}, accept()))
	}
	return append(rules, dropFor(dropUnpublished))
}

// leaveRules returns the source NAT rules. Packets to a bridge keep their source, with two exceptions. Hairpin
// connections from the same bridge are masqueraded, or their replies would bypass the translation. So are connections
// from the host's loopback address, which a container cannot reply to.
func leaveRules(ifs interfaces, nats []nat) [][]expr.Any {
	v4 := nats[0]
	var rules [][]expr.Any
	for _, n := range nats {
		// Match the source subnet, not the input interface. With br_netfilter the kernel bridges such a packet instead
		// of routing it, and reports no input interface.
		rules = append(rules, rule(n.Match(), n.oifSource(n.neighbours), ctDNAT(), masquerade()))
	}

	rules = append(rules,
		rule(oifIn(ifs.bridges), v4.loopback(v4.Src), masquerade()),
		rule(oifIn(ifs.bridges), accept()))
	for _, n := range nats {
		rules = append(rules,
			rule(n.Match(), n.snat(n.sources)),
			rule(n.Match(), []expr.Any{n.Load(n.Src, reg1), in(n.masquerade)}, masquerade()))
	}
	return rules
}

// planGuard restricts the VXLAN port to members, the cluster's hosts, and drops the packets that barred lists by sender
// and network. Containers' packets to that port are dropped both at input and when forwarded to a member, since
// masquerading would give them a member's address.
//
// Tunnel traffic between members is untracked. Replies never use the reversed port pair, so tracking would add a
// useless entry per inner connection and a lookup per packet.
func (l *layout) planGuard(t *nftables.Table, g guard, barred []Tunnel, bridges *nftables.Set) {
	var rules, leaving, sent, received [][]expr.Any
	if bridges != nil {
		rules = append(rules, rule(udpTo(g.port), iifIn(bridges), dropFor(dropContainerTunnel)))
	}

	for _, f := range families {
		s := &nftables.Set{Table: t, Name: "members" + f.Suffix, KeyType: f.AddrType}
		l.set(s, addressElements(f, g.members))
		rules = append(rules, rule(f.Match(), udpTo(g.port), []expr.Any{f.Load(f.Src, reg1), notIn(s)}, dropFor(dropNonMember)))
		rules = append(rules, l.barredRules(t, f, g.port, barred)...)
		if bridges != nil {
			leaving = append(leaving,
				rule(f.Match(), udpTo(g.port), []expr.Any{f.Load(f.Dst, reg1), in(s)}, iifIn(bridges), dropFor(dropContainerTunnel)))
		}
		received = append(received, rule(f.Match(), udpTo(g.port), []expr.Any{f.Load(f.Src, reg1), in(s)}, local(), notrack()))
		sent = append(sent, rule(f.Match(), udpTo(g.port), []expr.Any{f.Load(f.Dst, reg1), in(s)}, notrack()))
	}

	// Filter at input, not at prerouting: fragments are reassembled by then, and tunnels in transit are unaffected.
	// Tunnel packets from bridges are dropped first, so the remaining tunnel packets can skip the bridges' rules.
	l.input(t, append(rules, rule(udpTo(g.port), accept()))...)
	l.prerouting(t, received...)
	l.base(t, "tunnel_sent", nftables.ChainTypeFilter, nftables.ChainHookOutput, *nftables.ChainPriorityRaw, sent...)
	if bridges != nil {
		l.forward(t, leaving...)
	}
}

func (l *layout) interfaceSets(t *nftables.Table, bridges []Bridge) interfaces {
	pair := nftables.MustConcatSetType(nftables.TypeIFName, nftables.TypeIFName)
	one := func(name string, keep func(Bridge) bool) *nftables.Set {
		s := &nftables.Set{Table: t, Name: name, KeyType: nftables.TypeIFName, KeyByteOrder: binaryutil.NativeEndian}
		return l.set(s, namesOf(bridges, keep, 1))
	}
	two := func(name string, keep func(Bridge) bool) *nftables.Set {
		s := &nftables.Set{Table: t, Name: name, KeyType: pair, Concatenation: true}
		return l.set(s, namesOf(bridges, keep, 2))
	}

	all := func(Bridge) bool { return true }
	return interfaces{
		bridges:  one("bridges", all),
		internal: one("internal", func(b Bridge) bool { return b.Internal }),
		icc:      two("icc", func(b Bridge) bool { return b.ICC }),
		trusted:  l.set(&nftables.Set{Table: t, Name: "trusted", KeyType: pair, Concatenation: true}, trustedElements(bridges)),

		anyInternal: slices.ContainsFunc(bridges, func(b Bridge) bool { return b.Internal }),
	}
}

// trustedElements returns the pairs of trusted interface and bridge.
func trustedElements(bridges []Bridge) []nftables.SetElement {
	var els []nftables.SetElement
	for _, b := range bridges {
		for _, from := range slices.Compact(slices.Sorted(slices.Values(b.Trusted))) {
			els = append(els, nftables.SetElement{Key: slices.Concat(ifname(from), ifname(b.Interface))})
		}
	}
	return els
}

// namesOf returns an element for each bridge that keep selects. Its key is the interface name, repeated.
func namesOf(bridges []Bridge, keep func(Bridge) bool, times int) []nftables.SetElement {
	var els []nftables.SetElement
	for _, b := range bridges {
		if keep(b) {
			els = append(els, nftables.SetElement{Key: slices.Repeat(ifname(b.Interface), times)})
		}
	}
	return els
}

func (l *layout) natSets(t *nftables.Table, f fam, sp spec) nat {
	target := nftables.MustConcatSetType(f.AddrType, nftables.TypeInetService)
	bridges := sp.sortedBridges()
	translated, direct := sp.portsOf(f)
	els := portElements(translated)

	names := func(name string, mode Mode) *nftables.Set {
		s := &nftables.Set{Table: t, Name: name + f.Suffix, KeyType: nftables.TypeIFName, KeyByteOrder: binaryutil.NativeEndian}
		return l.set(s, namesOf(bridges, func(b Bridge) bool { return b.mode(f) == mode && !b.Internal }, 1))
	}

	ranges := func(name string, els []nftables.SetElement, key ...nftables.SetDatatype) *nftables.Set {
		return l.set(&nftables.Set{Table: t, Name: name + f.Suffix, IsMap: true, Concatenation: true, Interval: true,
			KeyType: nftables.MustConcatSetType(key...), DataType: f.AddrType}, els)
	}

	published := func(name string, els []nftables.SetElement) *nftables.Set {
		return l.set(&nftables.Set{Table: t, Name: name + f.Suffix, Interval: true, Concatenation: true,
			KeyType: nftables.MustConcatSetType(nftables.TypeInetProto, f.AddrType, nftables.TypeInetService)}, els)
	}

	concat := func(name string, els []nftables.SetElement, key ...nftables.SetDatatype) *nftables.Set {
		return l.set(&nftables.Set{Table: t, Name: name + f.Suffix, IsMap: true, Concatenation: true,
			KeyType: nftables.MustConcatSetType(key...), DataType: target}, els)
	}

	n := nat{
		fam: f,
		masquerade: l.set(&nftables.Set{Table: t, Name: "masquerade" + f.Suffix, KeyType: f.AddrType, Interval: true},
			rangeElements(disjoint(f, masqueraded(f, bridges)))),
		sources: l.set(&nftables.Set{Table: t, Name: "sources" + f.Suffix, KeyType: f.AddrType, Interval: true, IsMap: true, DataType: f.AddrType},
			sourceElements(f, bridges)),
		neighbours: l.set(&nftables.Set{Table: t, Name: "neighbours" + f.Suffix, Interval: true, Concatenation: true,
			KeyType: nftables.MustConcatSetType(nftables.TypeIFName, f.AddrType)}, neighbourElements(f, bridges)),
		gateways: l.set(&nftables.Set{Table: t, Name: "gateways" + f.Suffix, KeyType: f.AddrType}, gatewayElements(f, bridges)),
		reach: l.set(&nftables.Set{Table: t, Name: "reach" + f.Suffix, Concatenation: true,
			KeyType: nftables.MustConcatSetType(nftables.TypeIFName, f.AddrType)}, reachElements(f, bridges)),
		byAddr:       concat("address_ports", els.byAddr, nftables.TypeInetProto, f.AddrType, nftables.TypeInetService),
		rangesByAddr: ranges("address_port_ranges", els.rangesByAddr, nftables.TypeInetProto, f.AddrType, nftables.TypeInetService),
		byPort:       concat("ports", els.byPort, nftables.TypeInetProto, nftables.TypeInetService),
		rangesByPort: ranges("port_ranges", els.rangesByPort, nftables.TypeInetProto, nftables.TypeInetService),
		open:         names("open", Unprotected),
		routed:       names("routed", Routed),
		direct:       published("direct", targetElements(direct)),
	}

	if f.AddrLen == 4 { // ::1 is never translated
		n.private = published("loopback_ports", loopbackElements(translated))
	}
	return n
}

// portsOf returns a family's translated ports, and the ports that are open at the containers' own addresses.
func (sp spec) portsOf(f fam) (translated, direct []Port) {
	for _, p := range sp.activePorts() {
		p.Target = netip.AddrPortFrom(p.Target.Addr().Unmap(), p.Target.Port())
		if _, err := p.key(); err != nil || !f.Contains(p.Target.Addr()) {
			continue
		}
		b := sp.bridges[p.Bridge]
		if b.mode(f) != Routed && p.HostPort != 0 {
			translated = append(translated, p)
		}
		if b.mode(f) == Routed || len(b.Trusted) > 0 {
			direct = append(direct, p)
		}
	}
	return translated, direct
}

// sourceElements maps bridges' subnets to their SNAT addresses.
func sourceElements(f fam, bridges []Bridge) []nftables.SetElement {
	var els []nftables.SetElement
	for _, b := range bridges {
		for _, a := range b.Sources {
			if !f.Contains(a) {
				continue
			}
			for _, e := range rangeElements(disjoint(f, masqueraded(f, []Bridge{b}))) {
				if !e.IntervalEnd {
					e.Val = a.AsSlice()
				}
				els = append(els, e)
			}
		}
	}
	return els
}

// neighbourElements returns the pairs of bridge and subnet, which identify hairpin traffic.
func neighbourElements(f fam, bridges []Bridge) []nftables.SetElement {
	var els []nftables.SetElement
	for _, b := range bridges {
		for _, p := range disjoint(f, b.Subnets) {
			els = append(els, nftables.SetElement{
				Key:    slices.Concat(ifname(b.Interface), p.Addr().AsSlice()),
				KeyEnd: slices.Concat(ifname(b.Interface), lastOf(p).AsSlice()),
			})
		}
	}
	return els
}

// gatewayElements returns the host's addresses on the bridges.
func gatewayElements(f fam, bridges []Bridge) []nftables.SetElement {
	var all []netip.Addr
	for _, b := range bridges {
		all = append(all, b.Gateways...)
	}
	return addressElements(f, all)
}

// addressElements returns the addresses that belong to the family.
func addressElements(f fam, addrs []netip.Addr) []nftables.SetElement {
	var els []nftables.SetElement
	for _, a := range sortedAddrs(addrs) {
		if f.Contains(a) {
			els = append(els, nftables.SetElement{Key: a.AsSlice()})
		}
	}
	return els
}

// reachElements pairs each bridge with the gateways that its containers may reach: its own and, unless it is internal,
// the gateways of a Shared bridge (the default bridge).
func reachElements(f fam, bridges []Bridge) []nftables.SetElement {
	var els []nftables.SetElement
	for _, from := range bridges {
		var to []netip.Addr
		for _, b := range bridges {
			if b.Interface == from.Interface || b.Shared && !from.Internal {
				to = append(to, b.Gateways...)
			}
		}
		for _, a := range sortedAddrs(to) {
			if f.Contains(a) {
				els = append(els, nftables.SetElement{Key: slices.Concat(ifname(from.Interface), a.AsSlice())})
			}
		}
	}
	return els
}

func masqueraded(f fam, bridges []Bridge) []netip.Prefix {
	var all []netip.Prefix
	for _, b := range bridges {
		if b.Masquerade && !b.Internal && b.mode(f) != Routed {
			all = append(all, b.Subnets...)
		}
	}
	return all
}

// disjoint returns the family's prefixes, sorted and without nested ones. The kernel rejects overlapping intervals.
func disjoint(f fam, prefixes []netip.Prefix) []netip.Prefix {
	var all []netip.Prefix
	for _, p := range prefixes {
		if p.IsValid() && f.Contains(p.Addr()) {
			all = append(all, p.Masked())
		}
	}

	slices.SortFunc(all, func(a, b netip.Prefix) int {
		return cmp.Or(a.Addr().Compare(b.Addr()), cmp.Compare(a.Bits(), b.Bits()))
	})

	var out []netip.Prefix
	for _, p := range all {
		if len(out) == 0 || !out[len(out)-1].Overlaps(p) {
			out = append(out, p)
		}
	}
	return out
}

// rangeElements encodes each prefix as a half-open interval.
func rangeElements(prefixes []netip.Prefix) []nftables.SetElement {
	var els []nftables.SetElement
	for _, p := range prefixes {
		els = append(els, nftables.SetElement{Key: p.Addr().AsSlice()})
		if after := lastOf(p).Next(); after.IsValid() {
			els = append(els, nftables.SetElement{Key: after.AsSlice(), IntervalEnd: true})
		}
	}
	return els
}

// lastOf returns the highest address of p.
func lastOf(p netip.Prefix) netip.Addr {
	b := p.Masked().Addr().AsSlice()
	for i := range b {
		switch host := (i+1)*8 - p.Bits(); {
		case host >= 8:
			b[i] = 0xff
		case host > 0:
			b[i] |= 1<<host - 1
		}
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}

func sortedAddrs(in []netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, a := range in {
		if a.IsValid() {
			out = append(out, a.Unmap().WithZone(""))
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

func (l *layout) set(s *nftables.Set, els []nftables.SetElement) *nftables.Set {
	// The library assigns set IDs from an unsynchronized global. Numbering them here makes plans deterministic and safe
	// to build concurrently.
	s.ID = uint32(len(l.sets) + 1)
	l.sets = append(l.sets, filledSet{s, els})
	return s
}

func (l *layout) regular(t *nftables.Table, name string, rules ...[]expr.Any) {
	l.chains = append(l.chains, filledChain{&nftables.Chain{Table: t, Name: name}, rules})
}

// base adds rules to a base chain, which it creates if necessary. Its policy is accept, because the table filters only our own traffic.
func (l *layout) base(t *nftables.Table, name string, typ nftables.ChainType, hook *nftables.ChainHook,
	priority nftables.ChainPriority, rules ...[]expr.Any) {
	if i := slices.IndexFunc(l.chains, func(c filledChain) bool { return c.chain.Name == name }); i >= 0 {
		l.chains[i].rules = append(l.chains[i].rules, rules...)
		return
	}

	policy := nftables.ChainPolicyAccept
	l.chains = append(l.chains, filledChain{&nftables.Chain{Table: t, Name: name, Type: typ, Hooknum: hook,
		Priority: &priority, Policy: &policy}, rules})
}
