package networks

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/mesh"
)

// Overlap describes a network's subnet that covers a route or an address of this host. New subnets avoid overlaps, but
// a host may join the cluster or move to another LAN later.
type Overlap struct {
	Network *catalog.Network
	Subnet  netip.Prefix
	Hidden  netip.Prefix // a route, a gateway, a name server or the host's own address
}

// String describes the overlap's effect and its remedy.
func (o Overlap) String() string {
	n := o.Network
	s := fmt.Sprintf("network %s (%s) overlaps %s, which this host reaches another way: ", n.Name, o.Subnet, o.Hidden)
	switch {
	case n.Ingress:
		return s + "the host stays off the network, so " + api.OffIngress + ". For another subnet, run on a manager: " + api.MoveIngress
	case n.Edge:
		return s + "replicas with routes cannot reach the machines there. " + api.MoveEdge
	case n.Global():
		return s + "its containers cannot reach the machines there. Create it again with another --subnet."
	case n.Name == network.NetworkBridge:
		return s + "only one of the two works. Stop its containers and restart the daemon, with another --bip if it has one."
	}
	return s + "only one of the two works. Stop its containers, and run: minictl network rm " + n.Name
}

// Overlaps is OverlapsOf for all networks that match accepts.
func (rt *Routes) Overlaps(ctx context.Context, match func(*catalog.Network) bool) ([]Overlap, error) {
	all, err := rt.catalog.All(ctx)
	if err != nil {
		return nil, err
	}
	return rt.OverlapsOf(slices.DeleteFunc(all, func(n *catalog.Network) bool { return !match(n) })...)
}

// OverlapsOf compares networks with this host's present routes and addresses. It returns at most one Overlap for each.
func (rt *Routes) OverlapsOf(networks ...*catalog.Network) (out []Overlap, err error) {
	if len(networks) == 0 || rt.ownRoutes == nil || rt.ownAddresses == nil {
		return nil, nil
	}

	routes, links, err := rt.surroundings()
	if err != nil {
		return nil, err
	}

	for _, n := range networks {
		for _, s := range n.Subnets {
			if hidden := hides(n, s.Prefix, routes, links); hidden.IsValid() {
				out = append(out, Overlap{n, s.Prefix, hidden})
				break
			}
		}
	}
	return out, nil
}

// hides returns a route or address that a network's subnet makes unreachable for the host or its containers, if any.
// A route that is wider than an overlay does not count: the subnet was presumably cut from it on purpose.
func hides(n *catalog.Network, subnet netip.Prefix, routes []netip.Prefix, links map[string][]netip.Prefix) netip.Prefix {
	if n.Driver == netdriver.TypeBridge {
		_, on := bridgeHides(n, subnet, routes, links)
		return on.Masked()
	}
	if n.Driver != netdriver.TypeOverlay {
		return netip.Prefix{}
	}
	return within(subnet, routes, links)
}

// within returns the first of the host's routes and addresses that lies in a subnet, if any does.
func within(subnet netip.Prefix, routes []netip.Prefix, links map[string][]netip.Prefix) netip.Prefix {
	var covered []netip.Prefix
	for _, r := range routes {
		if r.Bits() >= subnet.Bits() && r.Overlaps(subnet) {
			covered = append(covered, r)
		}
	}
	for _, on := range slices.Concat(slices.Collect(maps.Values(links))...) {
		if subnet.Contains(on.Addr()) {
			covered = append(covered, netip.PrefixFrom(on.Addr(), on.Addr().BitLen()))
		}
	}

	if len(covered) == 0 {
		return netip.Prefix{}
	}
	return slices.MinFunc(covered, netip.Prefix.Compare)
}

// bridgeHides returns the host's link and address that a bridge's subnet would shadow, or "" as the link if there is
// none. The bridge's own link is ignored.
func bridgeHides(
	n *catalog.Network, subnet netip.Prefix, routes []netip.Prefix, links map[string][]netip.Prefix,
) (link string, on netip.Prefix) {
	if n.Options[bridge.OptionNoAddress] == "true" {
		return "", on
	}

	others := maps.Clone(links)
	delete(others, bridge.LinkName(n.ForDriver())) // an existing bridge may also hold the LAN's interface
	return hiddenBy(subnet, others, routes)
}

// surroundings returns this host's routes, and its addresses by interface.
func (rt *Routes) surroundings() (routes []netip.Prefix, links map[string][]netip.Prefix, err error) {
	if links, err = rt.ownAddresses(); err != nil {
		return nil, nil, fmt.Errorf("list this host's addresses: %w", err)
	}
	if routes, err = rt.ownRoutes(); err != nil {
		return nil, nil, fmt.Errorf("list this host's routes: %w", err)
	}
	return routes, links, nil
}

// OverlapWarnings returns overlap warnings for docker info. It checks the local networks and the ingress network, on
// which the host itself has an address.
func (rt *Routes) OverlapWarnings(ctx context.Context) (out []api.HostWarning) {
	// The error is ignored, because docker info must not fail over a warning.
	found, _ := rt.Overlaps(ctx, func(n *catalog.Network) bool { return n.Ingress || !n.Global() && !n.Template() })
	for _, o := range found {
		warning := api.HostWarning{Text: "WARNING: " + o.String()}
		if o.Network.Ingress {
			warning.Cure = api.MoveIngress
		}
		out = append(out, warning)
	}
	if s := rt.TransitOverlap(ctx); s != "" {
		out = append(out, api.HostWarning{Text: "WARNING: " + s})
	}
	return out
}

// TransitOverlap returns a warning if a route or address of this host lies in mesh.TransitRange, which hosts use to
// forward published ports to each other. Otherwise it returns "". The host stays on the ingress network despite the
// overlap: clients outside the range are served, and another ingress subnet would not help.
func (rt *Routes) TransitOverlap(ctx context.Context) string {
	all, _ := rt.catalog.All(ctx) // unreadable networks cause no warning
	hasIngress := slices.ContainsFunc(all, func(n *catalog.Network) bool { return n.Ingress })
	if rt.ownRoutes == nil || rt.ownAddresses == nil || !hasIngress {
		return ""
	}

	routes, links, _ := rt.surroundings()
	hidden := within(mesh.TransitRange, routes, links)
	if !hidden.IsValid() {
		return ""
	}
	return fmt.Sprintf("hosts forward services' ports by addresses in %s, which overlaps %s on this host: "+
		"clients there reach only its own replicas, and it loses any machine with a forwarding address. Move that LAN out of the range.",
		mesh.TransitRange, hidden)
}

// OffIngress returns the IDs of the members that do not join the ingress network, because its subnet covers a route
// that they announce.
func (rt *Routes) OffIngress(ctx context.Context) (ids []string) {
	all, _ := rt.catalog.All(ctx) // if the ingress network is unreadable, no member is reported
	i := slices.IndexFunc(all, func(n *catalog.Network) bool { return n.Ingress })
	if i < 0 {
		return nil
	}

	for _, m := range rt.cluster.Members() {
		if slices.ContainsFunc(all[i].Subnets, func(s netdriver.Subnet) bool { return within(s.Prefix, m.Routes, nil).IsValid() }) {
			ids = append(ids, string(m.ID))
		}
	}
	return ids
}

// inTheWay reports whether n is the ingress network and overlaps a member's route or private network. Such a network
// may be removed even while services publish ports. The hosts then create a new ingress network.
func (rt *Routes) inTheWay(n *catalog.Network) bool {
	return n.Ingress && slices.ContainsFunc(rt.cluster.Members(), func(m cluster.Member) bool {
		around := slices.Concat(m.Routes, providerNetworks(m.Node))
		return slices.ContainsFunc(n.Subnets, func(s netdriver.Subnet) bool { return slices.ContainsFunc(around, s.Prefix.Overlaps) })
	})
}
