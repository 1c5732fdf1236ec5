package records

import (
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
)

// guessAddresses returns the public IPv4 and IPv6 address at which visitors probably reach a host: the address that it advertises,
// or else that of its default route. A private advertised address stands in for a missing IPv4 address, or for both. Only a private
// zone can use it.
func guessAddresses(n node.Node, outbound []netip.Addr) (addrs []netip.Addr) {
	if n.DialOut || !n.Addr.IsValid() {
		return nil
	}

	advertised := n.Addr.Addr()
	for _, addr := range slices.Concat([]netip.Addr{advertised}, outbound) {
		hasFamily := slices.ContainsFunc(addrs, func(other netip.Addr) bool { return other.Is4() == addr.Is4() })
		if api.Public(addr) && !addr.Is4In6() && !hasFamily {
			addrs = append(addrs, addr.WithZone(""))
		}
	}
	lacksIPv4 := advertised.Is4() && !slices.ContainsFunc(addrs, netip.Addr.Is4)
	if (lacksIPv4 || len(addrs) == 0) && advertised.IsGlobalUnicast() {
		addrs = append(addrs, advertised)
	}
	return sorted(addrs)
}

// addressesOf returns a host's addresses, and whether its label gives them.
func addressesOf(n node.Node, labels map[string]string, outbound []netip.Addr) (addrs []netip.Addr, isLabelled bool) {
	text, isLabelled := labels[api.LabelPublicAddress]
	if !isLabelled {
		return guessAddresses(n, outbound), false
	}
	addrs, _ = api.ParsePublicAddresses(text) // an invalid label names none
	return addrs, true
}

// sorted returns the addresses of all lists, each once.
func sorted(lists ...[]netip.Addr) []netip.Addr {
	all := slices.Concat(lists...)
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// within returns the addresses that are in the set too.
func within(addrs, set []netip.Addr) []netip.Addr {
	return sorted(slices.DeleteFunc(slices.Clone(addrs), func(addr netip.Addr) bool { return !slices.Contains(set, addr) }))
}

// without returns the addresses that are not in the set.
func without(addrs, set []netip.Addr) []netip.Addr {
	return sorted(slices.DeleteFunc(slices.Clone(addrs), func(addr netip.Addr) bool { return slices.Contains(set, addr) }))
}
