package firewall

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nft"
)

// This file has the rules for the overlays that the host is on; see netdriver/hostlink.

// HostNetwork is an overlay whose gateway addresses the host has.
type HostNetwork struct {
	Gateways   []netip.Addr
	Device     string // holds the Gateways
	Interface  string // the host's link into the overlay; empty if no container needs one
	Internal   bool
	Containers []HostPeer
}

// HostPeer is one address of a local container on a HostNetwork.
type HostPeer struct {
	Address, Gateway netip.Addr
	// Hidden and HiddenGateway stand for Address and Gateway on the gateway bridge. They are invalid if the container's packets
	// come by the network's Interface.
	Hidden, HiddenGateway netip.Addr
}

// SetHostNetworks replaces the overlays that the host is on.
func (f *Firewall) SetHostNetworks(ctx context.Context, networks []HostNetwork) error {
	return f.change(ctx, "put the host on its containers' networks", func(sp *spec) error {
		for _, n := range sp.hostNetworks {
			delete(sp.bridges, n.Device)
			delete(sp.bridges, n.Interface)
		}
		for _, n := range networks {
			sp.bridges[n.Device] = Bridge{Interface: n.Device}
			if n.Interface != "" {
				sp.bridges[n.Interface] = Bridge{Interface: n.Interface, Gateways: n.Gateways, Internal: n.Internal}
			}
		}

		sp.hostNetworks = networks
		if len(networks) > 0 {
			sp.matchesSockets = f.canMatchSockets()
		}
		return nil
	})
}

func (n HostNetwork) equal(o HostNetwork) bool {
	return n.Device == o.Device && n.Interface == o.Interface && n.Internal == o.Internal &&
		slices.Equal(n.Gateways, o.Gateways) && slices.Equal(n.Containers, o.Containers)
}

// isOfHostNetwork reports whether a link is a HostNetwork's Device or Interface.
func (sp spec) isOfHostNetwork(name string) bool {
	return slices.ContainsFunc(sp.hostNetworks, func(n HostNetwork) bool { return n.Device == name || n.Interface == name })
}

func (sp spec) isHostLink(name string) bool {
	return slices.ContainsFunc(sp.hostNetworks, func(n HostNetwork) bool { return n.Interface == name })
}

// afterOtherPorts is added to the priority dstnat for the chain that translates all remaining connections to a gateway. The first
// translation wins, so that chain must follow those with other programs' ports: iptables' at dstnat, and firewalld's 10 later.
const afterOtherPorts = 50

// hostNetworkRules are the rules that belong in the bridges' chains.
type hostNetworkRules struct {
	publish, publishLocal, toHost, leave [][]expr.Any
}

// planHostNetworks adds the sets and chains for the overlays that the host is on.
func (l *layout) planHostNetworks(t *nftables.Table, sp spec, ifs interfaces, nats []nat) (rules hostNetworkRules) {
	if len(sp.hostNetworks) == 0 {
		return rules
	}

	linkNames := namesOf(sp.sortedBridges(), func(b Bridge) bool { return sp.isHostLink(b.Interface) }, 1)
	links := l.set(&nftables.Set{Table: t, Name: "host_links", KeyType: nftables.TypeIFName, KeyByteOrder: binaryutil.NativeEndian}, linkNames)
	// The target of a published port may be on the same overlay, and would answer its client directly.
	rules.leave = append(rules.leave, rule(iifIn(links), ctDNAT(), masquerade()))

	l.regular(t, "from_internal", fromInternalRules(nats, sp.matchesSockets)...)
	rules.toHost = append(rules.toHost, rule(iifIn(links), iifIn(ifs.internal), jump("from_internal")))

	var toPrograms, shown [][]expr.Any
	for _, n := range nats {
		s := l.hostNetworkSets(t, n.fam, sp)
		source, destination := []expr.Any{n.Load(n.Src, reg1)}, []expr.Any{n.Load(n.Dst, reg1)}
		toGateway := rule(n.Match(), destination, []expr.Any{in(s.gateways)})

		// Linux takes a packet for any of its addresses from any interface.
		fromOtherLink := []expr.Any{meta(expr.MetaKeyIIFNAME, reg1), n.Load(n.Dst, reg1+1), notIn(n.reach)}
		l.prerouting(t, rule(toGateway, notLoopbackInterface(), fromOtherLink, dropFor(dropIsolation)))

		// From the host to a container with a hidden endpoint. The bridge's address is what that container sees as its gateway.
		rules.publishLocal = append(rules.publishLocal, rule(n.Match(), destination, n.dnatKeepPort(s.hiddenOf)))
		rules.leave = append(rules.leave,
			rule(n.Match(), oifIn(links), destination, n.snatTo(s.gatewayOf)),
			rule(n.Match(), oifIn(ifs.bridges), source, []expr.Any{in(s.gateways)}, masquerade()))

		// From such a container to its gateway. The packet arrives with the bridge's addresses, and gets the overlay's back.
		addresses := []expr.Any{n.Load(n.Src, reg1), n.Load(n.Dst, word0+n.AddrLen/4)}
		fromHidden := rule(n.Match(), iifIn(ifs.bridges), addresses, []expr.Any{in(s.hidden)})
		portKey := []expr.Any{meta(expr.MetaKeyL4PROTO, reg1), n.Load(n.Src, word0+1), loadPort(word0 + 1 + n.AddrLen/4)}
		rules.publish = append(rules.publish, rule(fromHidden, portKey, n.dnat(s.ports)))
		if sp.matchesSockets { // a program that listens on the bridge's own address gets the packet as it is
			toPrograms = append(toPrograms, rule(fromHidden, toBoundSocket(), accept()))
		}
		toPrograms = append(toPrograms, rule(fromHidden, source, n.dnatKeepPort(s.gatewayOf)))
		rules.toHost = append(rules.toHost, rule(toGateway, ctDNAT(), accept()))
		shown = append(shown, rule(toGateway, ctDNAT(), n.snat(s.addressOf)))
	}

	l.base(t, "to_gateway", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, *nftables.ChainPriorityNATDest+afterOtherPorts, toPrograms...)
	l.base(t, "from_hidden", nftables.ChainTypeNAT, nftables.ChainHookInput, *nftables.ChainPriorityNATSource, shown...)
	return rules
}

// fromInternalRules lets an internal overlay reach only the programs that listen on its gateway's address. Those that listen on all
// addresses include the cluster's ports, and the proxy with other projects' private routes.
func fromInternalRules(nats []nat, matchesSockets bool) (rules [][]expr.Any) {
	pass := verdict(expr.VerdictReturn)
	if matchesSockets {
		// Without a listener, the client is refused at once.
		rules = append(rules, rule(toWildcardSocket(), dropFor(dropIsolation)))
		for _, proto := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} { // the socket match knows no others
			rules = append(rules, rule([]expr.Any{meta(expr.MetaKeyL4PROTO, reg1), equals(proto)}, pass))
		}
	}
	for _, n := range nats {
		rules = append(rules, rule(n.icmp(), pass))
	}
	return append(rules, dropFor(dropIsolation))
}

// hostNetworkSets holds the sets and maps of one IP family.
type hostNetworkSets struct {
	gateways  *nftables.Set // the host's addresses on the overlays
	hidden    *nftables.Set // pairs of a hidden address and its bridge's address
	hiddenOf  *nftables.Set // maps an address on an overlay to its hidden address
	addressOf *nftables.Set // the reverse of hiddenOf
	gatewayOf *nftables.Set // maps the address under which a container's packets arrive to its gateway on the overlay
	ports     *nftables.Set // the DNAT map for the ports on a gateway, by each hidden address that may use them
}

func (l *layout) hostNetworkSets(t *nftables.Table, f fam, sp spec) hostNetworkSets {
	portsOn := map[netip.Addr][]Port{}
	translated, _ := sp.portsOf(f)
	for _, p := range translated {
		portsOn[p.HostIP.Unmap()] = append(portsOn[p.HostIP.Unmap()], p)
	}

	var gateways []netip.Addr
	var hidden, ports []nftables.SetElement
	hiddenOf, addressOf, gatewayOf := addressMap{}, addressMap{}, addressMap{}
	for _, n := range sp.hostNetworks {
		gateways = append(gateways, n.Gateways...)
		for _, c := range n.Containers {
			if !f.Contains(c.Address) {
				continue
			}
			if !c.Hidden.IsValid() {
				gatewayOf[c.Address] = c.Gateway
				continue
			}

			hiddenOf[c.Address], addressOf[c.Hidden], gatewayOf[c.Hidden] = c.Hidden, c.Address, c.Gateway
			hidden = append(hidden, nftables.SetElement{Key: slices.Concat(c.Hidden.AsSlice(), c.HiddenGateway.AsSlice())})
			for _, p := range portsOn[c.Gateway] {
				ports = append(ports, nftables.SetElement{
					Key: slices.Concat(padded([]byte{protocols[p.Proto]}), c.Hidden.AsSlice(), padded(bePort(p.HostPort))),
					Val: slices.Concat(p.Target.Addr().AsSlice(), padded(bePort(p.Target.Port()))),
				})
			}
		}
	}

	addMap := func(name string, m addressMap) *nftables.Set {
		return l.set(&nftables.Set{Table: t, Name: name + f.Suffix, IsMap: true, KeyType: f.AddrType, DataType: f.AddrType}, m.elements())
	}
	return hostNetworkSets{
		gateways: l.set(&nftables.Set{Table: t, Name: "host_gateways" + f.Suffix, KeyType: f.AddrType}, addressElements(f, gateways)),
		hidden: l.set(&nftables.Set{Table: t, Name: "hidden" + f.Suffix, Concatenation: true,
			KeyType: nftables.MustConcatSetType(f.AddrType, f.AddrType)}, hidden),
		hiddenOf:  addMap("hidden_of", hiddenOf),
		addressOf: addMap("address_of", addressOf),
		gatewayOf: addMap("gateway_of", gatewayOf),
		ports: l.set(&nftables.Set{Table: t, Name: "gateway_ports" + f.Suffix, IsMap: true, Concatenation: true,
			KeyType:  nftables.MustConcatSetType(nftables.TypeInetProto, f.AddrType, nftables.TypeInetService),
			DataType: nftables.MustConcatSetType(f.AddrType, nftables.TypeInetService)}, ports),
	}
}

type addressMap map[netip.Addr]netip.Addr

func (m addressMap) elements() (els []nftables.SetElement) {
	for _, key := range slices.SortedFunc(maps.Keys(m), netip.Addr.Compare) {
		els = append(els, nftables.SetElement{Key: key.AsSlice(), Val: m[key].AsSlice()})
	}
	return els
}

// toBoundSocket matches a packet for a socket that is bound to the packet's destination, rather than to all addresses.
func toBoundSocket() []expr.Any {
	return []expr.Any{&expr.Socket{Key: expr.SocketKeyWildcard, Register: reg1}, equals(0)}
}

// toWildcardSocket matches a packet for a socket that is bound to all addresses.
func toWildcardSocket() []expr.Any {
	return []expr.Any{&expr.Socket{Key: expr.SocketKeyWildcard, Register: reg1}, equals(1)}
}

// canMatchSockets reports whether the kernel takes toBoundSocket, which needs the module nft_socket. Callers hold mu.
func (f *Firewall) canMatchSockets() bool {
	if f.spec.matchesSockets || f.lacksSocketMatch {
		return f.spec.matchesSockets
	}

	c, err := nft.Dial()
	if err == nil {
		defer c.CloseInBackground()
		t := c.AddTable(&nftables.Table{Name: tableName + "_probe", Family: nftables.TableFamilyINet})
		c.AddRule(&nftables.Rule{Table: t, Chain: c.AddChain(&nftables.Chain{Table: t, Name: "probe"}), Exprs: toBoundSocket()})
		c.DelTable(t)
		err = c.Flush()
	}
	if err != nil {
		f.lacksSocketMatch = true
		f.log.Warn("without the module nft_socket, deployed containers miss programs that listen only on the gateway bridge's address, "+
			"and internal networks reach no program of the host", "err", err)
	}
	return err == nil
}
