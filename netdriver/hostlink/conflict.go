package hostlink

import (
	"net/netip"
	"slices"

	"github.com/minictl/minictl/netdriver/nl"
)

// widestLAN is the prefix length of the widest route that counts as a network. Wider ones are pieces of a VPN's default route.
const widestLAN = 8

// routedElsewhere returns the host's addresses, routes and next hops in all routing tables, except for those of our devices.
func routedElsewhere(c *nl.Conn, devices []nl.Link) (prefixes []netip.Prefix, err error) {
	routes, err := c.AllRoutes()
	for _, r := range routes {
		if slices.ContainsFunc(devices, func(l nl.Link) bool { return l.Index == r.Index }) {
			continue
		}
		if r.To.Bits() >= widestLAN {
			prefixes = append(prefixes, r.To)
		}
		if r.Via.IsValid() {
			prefixes = append(prefixes, single(r.Via))
		}
	}
	return prefixes, err
}

// withoutConflicts leaves out the networks that overlap a taken prefix or an earlier network. The host would lose the machines there.
func withoutConflicts(all []Network, taken []netip.Prefix) (networks []Network, conflicts []Conflict) {
	for _, n := range all {
		if conflict, exists := findConflict(n, taken); exists {
			conflicts = append(conflicts, conflict)
			continue
		}
		networks = append(networks, n)
		for _, s := range n.Subnets {
			taken = append(taken, s.Prefix)
		}
	}
	return networks, conflicts
}

func findConflict(n Network, taken []netip.Prefix) (conflict Conflict, exists bool) {
	for _, s := range n.Subnets {
		if i := slices.IndexFunc(taken, s.Prefix.Overlaps); i >= 0 {
			return Conflict{Network: n.Name, Subnet: s.Prefix, Route: taken[i]}, true
		}
	}
	return Conflict{}, false
}

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }
