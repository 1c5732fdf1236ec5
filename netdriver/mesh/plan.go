package mesh

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
)

// Spec is the desired state of the mesh on this host.
type Spec struct {
	Interface string // this host's interface on the ingress network
	MTU       int    // bytes
	Subnets   []netip.Prefix
	Self      Host // without Addresses, the host is not on the network, and serves the ports only from its own containers
	Others    []Host
	Ports     []Port
}

// Host is a member of the mesh.
type Host struct {
	Addresses []netip.Addr // on the ingress network, at most one per family
	MAC       net.HardwareAddr
	Own       []netip.Addr // its other addresses, which its own connections come from
}

// Port is a port published on every host.
type Port struct {
	Proto  string // tcp, udp or sctp
	Port   uint16
	Here   []netip.AddrPort // the local containers that serve it
	Others []Count          // how many containers serve it on each other host
	Taken  bool             // in other use on this host, so only forwarded connections are served
	Family netdriver.Family // of its clients
	// PrivateOnly closes the port to machines that have no private address.
	PrivateOnly bool
}

// Count is the number of a host's containers that serve a port, per IP family.
type Count struct {
	Host      netip.Addr // any of its addresses on the network
	Four, Six int
}

// plan is the desired kernel state.
type plan struct {
	routes []nl.GatewayRoute
	mesh   firewall.Mesh
}

// derive computes the plan. Each other host gets two routes per family. One leads its transit address (see transitAddr)
// to it. The other is a default route for replies, in a table whose ID is the netfilter mark of the connections that
// the host forwards here. derive skips a host whose number (see Spec.number) collides with an earlier host's.
func derive(spec Spec) plan {
	p := plan{mesh: firewall.Mesh{Interface: spec.Interface, MTU: spec.MTU, Subnets: spec.Subnets, Transit: spec.transit()}}
	self, seen := spec.number(spec.Self), map[uint16]bool{}
	transit := map[netip.Addr][]netip.Addr{} // a host's transit addresses, by each of its ingress addresses
	for _, h := range spec.Others {
		n := spec.number(h)
		if seen[n] || n == self || len(h.MAC) == 0 {
			continue
		}

		seen[n] = true
		neighbour := firewall.Neighbour{MAC: h.MAC, Mark: firewall.MeshMarks | uint32(n), Own: h.Own}
		for _, a := range h.Addresses {
			to := transitAddr(a, self, n)
			neighbour.Via = append(neighbour.Via, to)
			p.routes = append(p.routes,
				nl.GatewayRoute{To: netip.PrefixFrom(to, to.BitLen()), Via: a},
				nl.GatewayRoute{To: nl.DefaultPrefix(a), Via: a, Table: neighbour.Mark})
		}

		for _, a := range h.Addresses {
			transit[a] = neighbour.Via
		}
		p.mesh.Neighbours = append(p.mesh.Neighbours, neighbour)
	}

	// The reverse path filter admits a client that another host has relayed only if some route leads to its source, and a host with
	// an IPv6 uplink alone has no default route for that. Replies take the sender's table, so any next hop will do.
	if i := slices.IndexFunc(p.routes, func(r nl.GatewayRoute) bool { return r.Via.Is4() }); i >= 0 {
		p.routes = append(p.routes, nl.GatewayRoute{To: netip.PrefixFrom(firewall.RelaySource4, 32), Via: p.routes[i].Via})
	}

	for _, port := range spec.Ports {
		p.mesh.Ports = append(p.mesh.Ports, firewall.MeshPort{
			Proto:       port.Proto,
			Port:        port.Port,
			Taken:       port.Taken,
			IPv6Only:    port.Family == netdriver.IPv6,
			PrivateOnly: port.PrivateOnly,
			Targets:     targets(port, transit),
		})
	}
	return p
}

// targets returns a port's targets for each family: the local containers or, if there are none, the other hosts.
func targets(p Port, transit map[netip.Addr][]netip.Addr) []firewall.Target {
	var out []firewall.Target
	for _, six := range []bool{false, true} {
		if six && !p.Family.Has(true) {
			continue // an IPv6 port keeps its IPv4 targets, because the relay leads its clients there
		}

		var here, there []firewall.Target
		for _, a := range p.Here {
			if a.Addr().Is6() == six {
				here = append(here, firewall.Target{To: a, Weight: 1})
			}
		}

		for _, c := range p.Others {
			n := c.Four
			if six {
				n = c.Six
			}
			i := slices.IndexFunc(transit[c.Host], func(a netip.Addr) bool { return a.Is6() == six })
			if i >= 0 && n > 0 {
				there = append(there, firewall.Target{To: netip.AddrPortFrom(transit[c.Host][i], p.Port), Weight: n})
			}
		}

		if len(here) == 0 {
			here = there
		}
		out = append(out, here...)
	}
	return out
}

// maxHosts is the number of distinct host numbers. A mark and an IPv4 transit address have 12 bits for a host's number.
const maxHosts = 1 << 12

// number returns the offset of the host's address in the first subnet that contains one. It depends only on the
// address, so existing marks keep their meaning when the daemon restarts.
func (spec Spec) number(h Host) uint16 {
	for _, s := range spec.Subnets {
		for _, a := range h.Addresses {
			if s.Contains(a) {
				last, first := a.AsSlice(), s.Masked().Addr().AsSlice()
				n := len(last) - 2 // the last two bytes suffice for a 12-bit result
				return (binary.BigEndian.Uint16(last[n:]) - binary.BigEndian.Uint16(first[n:])) % maxHosts
			}
		}
	}
	return 0
}

// TransitRange contains all IPv4 transit addresses. The IPv6 ones lie in the ingress network's subnet.
var TransitRange = netip.PrefixFrom(netip.AddrFrom4([4]byte{240}), 8)

// transit returns the prefixes of all transit addresses.
func (spec Spec) transit() []netip.Prefix {
	out := []netip.Prefix{TransitRange}
	for _, s := range spec.Subnets {
		if s.Addr().Is6() {
			out = append(out, netip.PrefixFrom(transitAddr(s.Addr(), 0, 0), 96))
		}
	}
	return out
}

// transitAddr returns the destination that one host gives to connections it forwards to another. No interface holds the
// address: a route leads it to the receiver, which translates it on arrival. Each pair of hosts has its own address, or
// two connections from one client port through different hosts would collide at the receiver.
//
// IPv4 uses the reserved range 240.0.0.0/4 (RFC 1112 section 4), and IPv6 the receiver's subnet.
func transitAddr(to netip.Addr, from, host uint16) netip.Addr {
	// The last three bytes of an IPv4 transit address are the 12-bit numbers of the sender and the receiver.
	if to.Is4() {
		return netip.AddrFrom4([4]byte{TransitRange.Addr().As4()[0], byte(from >> 4), byte(from<<4) | byte(host>>8), byte(host)})
	}
	// An IPv6 transit address is the receiver's /64, a fixed tag ("mi" in ASCII, and two zeros) and the two numbers.
	b := to.As16()
	copy(b[8:], []byte{0x6d, 0x69, 0, 0, byte(from >> 8), byte(from), byte(host >> 8), byte(host)})
	return netip.AddrFrom16(b)
}

func isSix(a netip.Addr) bool { return a.Is6() }
