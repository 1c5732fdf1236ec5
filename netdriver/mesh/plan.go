package mesh

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
)

// Wish is the mesh as this host sees it.
type Wish struct {
	Interface string // by which this host is on the network that joins them
	MTU       int    // bytes
	Subnets   []netip.Prefix
	Self      Host
	Others    []Host
	Ports     []Port
}

// Host is one that has the ports.
type Host struct {
	Addresses []netip.Addr // on the network, one of a family at most
	MAC       net.HardwareAddr
	Own       []netip.Addr // elsewhere: its containers' and programs' connections come from there
}

// Port is open on every host.
type Port struct {
	Proto  string // tcp, udp or sctp
	Port   uint16
	Here   []netip.AddrPort // the containers of this host that serve it, as the host reaches them
	Others []Count          // those of other hosts
	Taken  bool             // by something else on this host: the others' connections are served alone
}

// Count is how many containers of a host serve a port, by address family: one has not always an address of both.
type Count struct {
	Host      netip.Addr // any of its addresses on the network
	Four, Six int
}

// plan is what the kernel has to hold.
type plan struct {
	ways  []nl.Way
	rules []nl.Marked
	mesh  firewall.Mesh
}

// derive plans. Connections stay on this host where it has a container for them. A host that cannot be told from one before it
// is left out.
func derive(w Wish) plan {
	p := plan{mesh: firewall.Mesh{Interface: w.Interface, MTU: w.MTU, Subnets: w.Subnets}}
	self, seen := w.number(w.Self), map[uint16]bool{}
	doors := map[netip.Addr][]netip.Addr{} // by which a host is handed connections, by each of its addresses
	for _, h := range w.Others {
		n := w.number(h)
		if seen[n] || n == self || len(h.MAC) == 0 {
			continue
		}

		seen[n] = true
		neighbour := firewall.Neighbour{MAC: h.MAC, Mark: firewall.MeshMarks | uint32(n), Own: h.Own}
		for _, a := range h.Addresses {
			to := door(a, self, n)
			neighbour.Via = append(neighbour.Via, to)
			p.ways = append(p.ways,
				nl.Way{To: netip.PrefixFrom(to, to.BitLen()), Via: a},
				nl.Way{To: netip.PrefixFrom(unspecified(a), 0), Via: a, Mark: neighbour.Mark})
			p.rules = append(p.rules, nl.Marked{Mark: neighbour.Mark, Six: a.Is6()})
		}

		for _, a := range h.Addresses {
			doors[a] = neighbour.Via
		}
		p.mesh.Neighbours = append(p.mesh.Neighbours, neighbour)
	}

	for _, port := range w.Ports {
		p.mesh.Ports = append(p.mesh.Ports, firewall.Spread{Proto: port.Proto, Port: port.Port, Taken: port.Taken, Targets: spread(port, doors)})
	}
	return p
}

// spread gives a port its targets, family by family.
func spread(p Port, doors map[netip.Addr][]netip.Addr) []firewall.Share {
	var out []firewall.Share
	for _, six := range []bool{false, true} {
		var here, there []firewall.Share
		for _, a := range p.Here {
			if a.Addr().Is6() == six {
				here = append(here, firewall.Share{To: a, Weight: 1})
			}
		}

		for _, c := range p.Others {
			n := c.Four
			if six {
				n = c.Six
			}
			i := slices.IndexFunc(doors[c.Host], func(a netip.Addr) bool { return a.Is6() == six })
			if i >= 0 && n > 0 {
				there = append(there, firewall.Share{To: netip.AddrPortFrom(doors[c.Host][i], p.Port), Weight: n})
			}
		}

		if len(here) == 0 {
			here = there
		}
		out = append(out, here...)
	}
	return out
}

// numbers are how many hosts can be told apart.
const numbers = 1 << 12

// number is the host's place in the network's first subnet that it has an address of. It stays as long as the address does,
// so that a daemon that starts knows again what the kernel's marks mean.
func (w Wish) number(h Host) uint16 {
	for _, s := range w.Subnets {
		for _, a := range h.Addresses {
			if s.Contains(a) {
				last, first := a.AsSlice(), s.Masked().Addr().AsSlice()
				n := len(last) - 2
				return (binary.BigEndian.Uint16(last[n:]) - binary.BigEndian.Uint16(first[n:])) % numbers
			}
		}
	}
	return 0
}

// Doors are the IPv4 addresses to which hosts send what they hand over; those of IPv6 are of the network's own subnet.
var Doors = netip.PrefixFrom(netip.AddrFrom4([4]byte{240}), 8)

// door is the address to which one host sends what it hands over to another: no host has it, the route to it leads to the other,
// which translates it on arrival. Each pair of hosts has its own, because a client may use one port of its own for connections
// by two hosts, and a third would take them for one.
//
// Of IPv4 it is one of the reserved range 240.0.0.0/4 (RFC 1112 section 4), of IPv6 one of the other host's subnet.
func door(to netip.Addr, from, host uint16) netip.Addr {
	if to.Is4() {
		return netip.AddrFrom4([4]byte{Doors.Addr().As4()[0], byte(from >> 4), byte(from<<4) | byte(host>>8), byte(host)})
	}
	b := to.As16()
	copy(b[8:], []byte{0x6d, 0x69, 0, 0, byte(from >> 8), byte(from), byte(host >> 8), byte(host)})
	return netip.AddrFrom16(b)
}

func isSix(a netip.Addr) bool { return a.Is6() }

func unspecified(a netip.Addr) netip.Addr {
	if a.Is4() {
		return netip.IPv4Unspecified()
	}
	return netip.IPv6Unspecified()
}
