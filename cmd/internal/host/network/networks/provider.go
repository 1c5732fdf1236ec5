package networks

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
)

// providerNetworks guesses the private networks, such as a cloud's VPC, that a host is in; see api.ProviderNetwork. It
// uses the host's addresses and single-address routes, which are the host's gateways and name servers.
func providerNetworks(host cluster.Node) (out []netip.Prefix) {
	addrs := []netip.Addr{host.LocalAddr().Addr(), host.LocalDataPath()}
	for _, route := range host.Routes {
		if route.IsSingleIP() {
			addrs = append(addrs, route.Addr())
		}
	}

	for _, addr := range addrs {
		if p := api.ProviderNetwork(addr); p.IsValid() && !slices.Contains(out, p) {
			out = append(out, p)
		}
	}
	return out
}

// OwnProviderNetworks returns providerNetworks for this host, using its current routes.
func (rt *Routes) OwnProviderNetworks() []netip.Prefix {
	if rt.ownRoutes == nil { // a witness runs no containers
		return nil
	}

	self := rt.cluster.Self()
	if routes, err := rt.ownRoutes(); err == nil { // after an error, use the last announced routes
		self.Routes = routes
	}
	return providerNetworks(self)
}

// allProviderNetworks returns providerNetworks for all hosts.
func (rt *Routes) allProviderNetworks() []netip.Prefix {
	out := rt.OwnProviderNetworks()
	for _, m := range rt.cluster.Members() {
		out = append(out, providerNetworks(m.Node)...)
	}
	return out
}

// ProviderWarnings returns warnings about overlays that lie in this host's private network. The size of that network is
// a guess, so the warnings appear only when the host joins, and not in the cluster's status. Networks that Overlaps
// reports are left out.
func (rt *Routes) ProviderWarnings(ctx context.Context) (out []string) {
	all, _ := rt.catalog.All(ctx) // unreadable networks cause no warning
	overlaps, _ := rt.OverlapsOf(all...)
	all = slices.DeleteFunc(all, func(n *catalog.Network) bool {
		reported := slices.ContainsFunc(overlaps, func(o Overlap) bool { return o.Network == n })
		return reported || n.Driver != netdriver.TypeOverlay
	})

	for _, provider := range rt.OwnProviderNetworks() {
		if warning := providerWarning(provider, all); warning != "" {
			out = append(out, warning)
		}
	}
	return out
}

// providerWarning lists the networks that overlap a provider's network, each with advice on how to move it. It returns
// "" if there are none.
func providerWarning(provider netip.Prefix, networks []*catalog.Network) string {
	var lines []string
	for _, n := range networks {
		i := slices.IndexFunc(n.Subnets, func(s netdriver.Subnet) bool { return s.Overlaps(provider) })
		if i < 0 {
			continue
		}

		cure := "Create it again with another subnet."
		switch {
		case n.Ingress:
			cure = "It hides them from the host too. Run on a manager: " + api.MoveIngress
		case n.Edge:
			cure = api.MoveEdge
		}
		lines = append(lines, fmt.Sprintf("\n  %s (%s): %s", n.Name, n.Subnets[i].Prefix, cure))
	}

	if len(lines) == 0 {
		return ""
	}
	slices.Sort(lines)
	return fmt.Sprintf("this host's private network is probably %s. If that has machines in these subnets, containers cannot reach them:%s",
		provider, strings.Join(lines, ""))
}

// exhaustionWarning returns a warning if a bridge's automatically chosen subnet lies in this host's private network.
// That happens only when Docker's default pools have no other subnet left.
func (sn *Subnets) exhaustionWarning(n *catalog.Network) string {
	if n.Driver != netdriver.TypeBridge || len(sn.chosenBlocks(false)) > 0 {
		return ""
	}
	for _, provider := range sn.routes.OwnProviderNetworks() {
		if warning := providerWarning(provider, []*catalog.Network{n}); warning != "" {
			return "no other subnet was free, and " + warning
		}
	}
	return ""
}
