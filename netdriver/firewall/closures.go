package firewall

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"

	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/private"
)

// This file finds out what the host's own firewall does to other machines' connections to published ports. It sends no packets.

// Published is a port on which the host takes other machines' connections for a container.
type Published struct {
	Proto  string     // tcp, udp or sctp
	Addr   netip.Addr // invalid: all addresses; unspecified: all addresses of that family
	Number uint16
}

// Published returns the ports that the spec publishes.
func (f *Firewall) Published() (ports []Published) {
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, owned := range f.spec.ports {
		for _, p := range owned {
			ports = append(ports, Published{Proto: p.Proto, Addr: p.HostIP, Number: p.HostPort})
		}
	}
	for _, p := range f.spec.mesh.Ports {
		port := Published{Proto: p.Proto, Number: p.Port}
		if p.IPv6Only {
			port.Addr = netip.IPv6Unspecified()
		}
		if !p.Taken {
			ports = append(ports, port)
		}
	}
	return ports
}

// Extent says to whom a firewall closes a port.
type Extent string

// The values of Extent.
const (
	// ClosedToAll means that no source and no interface is let in. If the port has an IPv4 address, IPv6 does not count, because
	// many firewalls simply lack rules for it.
	ClosedToAll Extent = "closed"
	// ClosedToSome means that strangers are kept out, but that some sources or interfaces may be let in. Bans of single sources
	// do not count.
	ClosedToSome Extent = "restricted"
	// MayBeClosed means that the rules cannot be evaluated.
	MayBeClosed Extent = "unknown"
)

// Closure is a chain of another program that closes a published port.
type Closure struct {
	Port                 Published
	Extent               Extent
	Owner                string // the program that manages the chain: firewalld, ufw, iptables or nft
	Family, Table, Chain string
	// ByName means that a rule denies this very port. Otherwise the port meets the default denial.
	ByName bool
}

// entrance is an address of the host, and the interface by which other machines reach it.
type entrance struct {
	link   string
	addr   netip.Addr
	client netip.Addr // stands for the clients there that no rule names
	isSide bool       // it counts only for a port that is published on this very address
}

// entrances returns the host's entrances. Bridges without a default route lead to guests. Those of minictl, and ownLinks, are left out.
func entrances(ownLinks []string) (found []entrance, err error) {
	uplinkNames, err := uplinks()
	if err != nil {
		return nil, err
	}

	err = nl.With(func(c *nl.Conn) error {
		addresses, err := c.RoutableAddresses()
		for _, name := range slices.Sorted(maps.Keys(addresses)) {
			link, err := c.Link(name)
			isUplink := slices.Contains(uplinkNames[:], name)
			isOurs := strings.HasPrefix(link.Alias, tableName) || slices.Contains(ownLinks, name)
			if err != nil || !link.Up || isOurs {
				continue
			}

			for _, prefix := range addresses[name] {
				e := entrance{link: name, addr: prefix.Addr(), client: stranger(prefix.Addr().Is6())}
				e.isSide = name == "lo" || (link.Kind == "bridge" && !isUplink)
				switch {
				case e.addr.IsLoopback():
					continue
				case name == "lo" && e.addr.Is6(): // a floating address, which visitors reach by the uplink
					e.link = uplinkNames[1]
				case name == "lo":
					e.link = uplinkNames[0]
				case !isUplink && private.Contains(e.addr):
					e.client = e.addr // stands for its subnet
				}
				found = append(found, e)
			}
		}
		return err
	})
	return found, err
}

// stranger returns a public address. The ranges for documentation would not do, because firewalls deny them as forged.
func stranger(six bool) netip.Addr {
	if six {
		return netip.MustParseAddr("2fff:ffff::1")
	}
	return netip.MustParseAddr("11.255.255.1")
}

func (e entrance) leadsTo(p Published) bool {
	isAllOfFamily := p.Addr.IsUnspecified() && p.Addr.Is6() == e.addr.Is6()
	return p.Addr.Unmap() == e.addr || (!e.isSide && (!p.Addr.IsValid() || isAllOfFamily))
}

// Closures returns the chains at the input hook that close one of the ports to other machines. ownLinks names the interfaces, other
// than bridges, by which only containers' traffic arrives.
func (f *Firewall) Closures(_ context.Context, ports []Published, ownLinks ...string) ([]Closure, error) {
	doors, err := entrances(ownLinks)
	if err != nil {
		return nil, err
	}

	results := make([]portResult, len(ports))
	err = f.eachForeignTable(func(ev *evaluator, fam tableFamily, _ [2]string) error {
		for _, chain := range ev.filterChains(*nftables.ChainHookInput) {
			for i, port := range ports {
				results[i].addChain(ev, fam, chain, port, doors)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	var closures []Closure
	for i, port := range ports {
		closures = append(closures, results[i].conclude(port, doors)...)
	}
	return closures, nil
}

// portResult collects what the chains do to one port.
type portResult struct {
	closures []Closure  // without an Extent, unless that is MayBeClosed
	shut     []entrance // where a chain lets nobody in
}

func (r *portResult) addChain(ev *evaluator, fam tableFamily, chain *nftables.Chain, port Published, doors []entrance) {
	closure := Closure{Port: port, Family: fam.name, Table: ev.table.Name, Chain: chain.Name}
	closes := false
	for _, door := range doors {
		if !door.leadsTo(port) || !fam.sees(door.addr) {
			continue
		}

		anybody := packet{in: door.link, six: door.addr.Is6(), proto: protocols[port.Proto], port: port.Number, to: door.addr, tracked: true}
		client := anybody
		client.from, client.arbitrary = door.client, true
		ofClient, err := ev.outcomesOf(chain, client)
		if err == nil && ofClient&accepted != 0 {
			continue
		}
		closes = true
		closure.ByName = closure.ByName || ofClient&droppedByName != 0

		ofAnybody := accepted
		if err == nil {
			ofAnybody, err = ev.outcomesOf(chain, anybody)
		}
		if err != nil { // such as a rule that the library cannot decode
			closure.Extent = MayBeClosed
		} else if ofAnybody&accepted == 0 {
			r.shut = append(r.shut, door)
		}
	}

	if closes {
		closure.Owner = ev.owner(fam.name)
		r.closures = append(r.closures, closure)
	}
}

// conclude returns the closures with their Extent.
func (r *portResult) conclude(port Published, doors []entrance) []Closure {
	hasIPv4 := slices.ContainsFunc(doors, func(door entrance) bool { return door.leadsTo(port) && door.addr.Is4() })
	extent := ClosedToAll
	for _, door := range doors {
		counts := door.leadsTo(port) && (door.addr.Is4() || !hasIPv4)
		if counts && !slices.Contains(r.shut, door) {
			extent = ClosedToSome
		}
	}

	for i := range r.closures {
		if r.closures[i].Extent == "" {
			r.closures[i].Extent = extent
		}
	}
	return r.closures
}

func (fam tableFamily) sees(a netip.Addr) bool { return (a.Is4() && fam.four) || (a.Is6() && fam.six) }

// filterChains returns the base chains that filter at a hook, by name.
func (ev *evaluator) filterChains(hook nftables.ChainHook) (chains []*nftables.Chain) {
	for _, name := range slices.Sorted(maps.Keys(ev.chains)) {
		if ch := ev.chains[name]; ch.Hooknum != nil && *ch.Hooknum == hook && ch.Type == nftables.ChainTypeFilter {
			chains = append(chains, ch)
		}
	}
	return chains
}

// Forwards reports whether the chains at the forward hook may let some connection to a published port of a protocol pass. ownLinks is
// as for Closures.
func (f *Firewall) Forwards(_ context.Context, proto string, ownLinks ...string) (bool, error) {
	doors, err := entrances(ownLinks)
	if err != nil {
		return false, err
	}
	bridges, err := foreignBridges(nil)
	if err != nil {
		return false, err
	}

	var packets []packet
	for _, door := range slices.DeleteFunc(doors, func(door entrance) bool { return door.isSide }) {
		for _, out := range slices.Concat(bridges, ownLinks) {
			packets = append(packets, packet{in: door.link, out: out, six: door.addr.Is6(), proto: protocols[proto], dnat: true})
		}
	}
	err = f.eachForeignTable(func(ev *evaluator, fam tableFamily, _ [2]string) error {
		for _, chain := range ev.filterChains(*nftables.ChainHookForward) {
			packets = slices.DeleteFunc(packets, func(p packet) bool {
				if (p.six && !fam.six) || (!p.six && !fam.four) {
					return false
				}
				possible, err := ev.outcomesOf(chain, p)
				return err == nil && possible&accepted == 0
			})
		}
		return nil
	})
	return len(packets) > 0, err
}

// outcomes is the set of things that may happen to a packet.
type outcomes uint8

const (
	accepted outcomes = 1 << iota
	dropped
	droppedByName // with dropped: by a rule that names the port, or in a chain that such a rule leads to
	returned      // to the calling chain
	continued     // with the next rule
)

// outcomesOf returns what a base chain may do to a packet. A rule that tests an unknown property may match or not, except that for an
// arbitrary packet the evaluator's assumptions decide.
func (ev *evaluator) outcomesOf(base *nftables.Chain, p packet) (outcomes, error) {
	possible, err := ev.chainOutcomes(base.Name, p)
	switch {
	case possible&returned == 0:
		return possible, err
	case base.Policy != nil && *base.Policy == nftables.ChainPolicyDrop:
		return possible&^returned | dropped, err
	}
	return possible&^returned | accepted, err
}

func (ev *evaluator) chainOutcomes(chain string, p packet) (possible outcomes, err error) {
	rules, err := ev.rulesOf(chain)
	if err != nil {
		return 0, err
	}

	// ufw drops the ports of file sharing in this chain only to keep them out of its log. The user's rules come first.
	isDefaultDenial := strings.HasSuffix(chain, "-after-input")
	for _, r := range rules {
		v, unsure, err := ev.test(r, p)
		if err != nil {
			return 0, err
		}
		if v == nil || (unsure && p.arbitrary && !p.isAssumedToMatch(v)) {
			continue
		}

		ofRule, err := ev.verdictOutcomes(v, p)
		if err != nil {
			return 0, err
		}
		if ofRule&dropped != 0 && !isDefaultDenial && namesPort(r) {
			ofRule |= droppedByName
		}
		possible |= ofRule &^ continued
		if mayNotMatch := unsure && !p.arbitrary; !mayNotMatch && ofRule&continued == 0 {
			return possible, nil
		}
	}
	return possible | returned, nil
}

func (ev *evaluator) verdictOutcomes(v *expr.Verdict, p packet) (outcomes, error) {
	switch v.Kind {
	case expr.VerdictAccept, expr.VerdictQueue:
		return accepted, nil
	case expr.VerdictDrop:
		return dropped, nil
	case expr.VerdictReturn:
		return returned, nil
	case expr.VerdictGoto:
		return ev.chainOutcomes(v.Chain, p)
	case expr.VerdictJump:
		possible, err := ev.chainOutcomes(v.Chain, p)
		if possible&returned != 0 {
			possible = possible&^returned | continued
		}
		return possible, err
	}
	return continued, nil
}

// namesPort reports whether a rule tests the destination port.
func namesPort(r *nftables.Rule) bool {
	const destinationOffset = 2
	anyPort := [2]uint16{0, 65535}
	return slices.ContainsFunc(r.Exprs, func(e expr.Any) bool {
		switch e := e.(type) {
		case *expr.Payload:
			return e.Base == expr.PayloadBaseTransportHeader && e.Offset == destinationOffset
		case *expr.Match:
			tcp, isTCP := e.Info.(*xt.Tcp)
			udp, isUDP := e.Info.(*xt.Udp)
			return (isTCP && tcp.DstPorts != anyPort) || (isUDP && udp.DstPorts != anyPort) || e.Name == "multiport"
		}
		return false
	})
}
