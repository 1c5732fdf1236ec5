package networks

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

// hostRoute is a route's destination or an address, with the name of the host that has it.
type hostRoute struct {
	netip.Prefix
	host string
}

// Routes reads the routes and addresses of the cluster's hosts, and finds the networks that overlap them.
type Routes struct {
	nodeName     string
	catalog      *catalog.Catalog
	cluster      Cluster
	ownRoutes    func() ([]netip.Prefix, error)            // nil on a witness
	ownAddresses func() (map[string][]netip.Prefix, error) // may be nil
	ipv6Only     func() bool                               // may be nil
}

// clusterRoutes returns the routes and addresses of all hosts. For other hosts, it uses their last announcement.
func (rt *Routes) clusterRoutes() ([]hostRoute, error) {
	var out []hostRoute
	add := func(host string, routes []netip.Prefix) {
		for _, r := range routes {
			out = append(out, hostRoute{r, host})
		}
	}

	if rt.ownRoutes != nil { // a witness runs no containers, so its routes do not matter
		own, err := rt.ownRoutes()
		if err != nil {
			return nil, fmt.Errorf("list this host's routes: %w", err)
		}
		add(rt.nodeName, own)
	}

	if rt.ownAddresses != nil {
		links, err := rt.ownAddresses()
		if err != nil {
			return nil, fmt.Errorf("list this host's addresses: %w", err)
		}
		for _, addrs := range links {
			for _, p := range addrs {
				add(rt.nodeName, []netip.Prefix{netip.PrefixFrom(p.Addr(), p.Addr().BitLen())})
			}
		}
	}

	for _, m := range rt.cluster.Members() {
		add(m.Name, m.Routes)
		if a := m.Addr.Addr(); a.IsValid() {
			add(m.Name, []netip.Prefix{netip.PrefixFrom(a, a.BitLen())})
		}
	}
	return out, nil
}

// describeRoutes lists, for an error message, the routes that make subnets in blocks unavailable. It returns "" if
// there are none.
func describeRoutes(blocks []ipam.Block, routes []hostRoute) string {
	var out []string
	for _, r := range routes {
		for _, b := range blocks {
			if word := fmt.Sprintf("%s routes %s", r.host, r.Prefix); r.Bits() >= b.Size && r.Overlaps(b.Base) && !slices.Contains(out, word) {
				out = append(out, word)
			}
		}
	}

	if len(out) == 0 {
		return ""
	}
	if more := len(out) - 3; more > 0 {
		out = append(out[:3], fmt.Sprintf("and %d more", more))
	}
	return " (" + strings.Join(out, ", ") + ")"
}

// checkHostLAN refuses a bridge with a subnet that shadows the host's LAN. The host's packets to its gateway and its
// name servers would go to the containers.
func (rt *Routes) checkHostLAN(n *catalog.Network) error {
	if n.Driver != netdriver.TypeBridge || rt.ownAddresses == nil {
		return nil
	}
	around, links, err := rt.surroundings()
	if err != nil {
		return err
	}

	hint := "choose another --subnet, or --driver macvlan to put containers on that network"
	if n.Name == network.NetworkBridge {
		hint = "choose another --bip"
	}
	for _, s := range n.Subnets {
		if link, on := bridgeHides(n, s.Prefix, around, links); link != "" {
			return apierror.Forbidden("invalid pool request: Pool overlaps with other one on this address space: "+
				"this host is on %s itself, by %s, and %s would take it from there; %s",
				on.Masked(), link, s.Prefix, hint)
		}
	}
	return nil
}

// hiddenBy returns the link and address of a LAN that subnet would shadow. That is the case if subnet lies within the
// LAN, and contains the host's address or a single address in around (a gateway or name server). A subnet wider than
// the LAN shadows nothing, because the narrower route wins.
func hiddenBy(subnet netip.Prefix, links map[string][]netip.Prefix, around []netip.Prefix) (link string, on netip.Prefix) {
	needed := func(p netip.Prefix) bool { return p.IsSingleIP() && subnet.Contains(p.Addr()) }
	for _, link := range slices.Sorted(maps.Keys(links)) {
		for _, on := range links[link] {
			if on.Bits() <= subnet.Bits() && on.Overlaps(subnet) && (subnet.Contains(on.Addr()) || slices.ContainsFunc(around, needed)) {
				return link, on
			}
		}
	}
	return "", netip.Prefix{}
}

// hidesMembers returns a warning if a global network's subnet contains a member's address or route. Containers on the
// network cannot reach these destinations.
func (rt *Routes) hidesMembers(n *catalog.Network) string {
	if !n.Global() {
		return ""
	}
	for _, m := range rt.cluster.Members() {
		for _, s := range n.Subnets {
			if a := m.Addr.Addr(); s.Overlaps(netip.PrefixFrom(a, a.BitLen())) {
				return fmt.Sprintf("%s has the address %s, which is in %s: containers on %s reach neither it nor others of its network there; "+
					"another --subnet avoids that",
					m.Name, a, s.Prefix, n.Name)
			}

			inside := func(r netip.Prefix) bool { return r.Bits() >= s.Prefix.Bits() && s.Overlaps(r) }
			if i := slices.IndexFunc(m.Routes, inside); i >= 0 && n.Driver == netdriver.TypeOverlay {
				return fmt.Sprintf("%s routes %s, which is in %s: containers on %s do not reach the machines there; another --subnet avoids that",
					m.Name, m.Routes[i], s.Prefix, n.Name)
			}
		}
	}
	return ""
}
