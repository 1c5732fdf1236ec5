package node

import (
	"net/netip"
	"slices"
)

// maxRoutes bounds a record's Routes. A host that speaks BGP has more than fit into a transaction.
const maxRoutes = 256

// MergeRoutes returns routes sorted, for a node's record. If there are too many, wider ones stand for them. The most numerous
// kind loses precision first, so that the routes of the internet do not blur the private ones, among which subnets are chosen.
func MergeRoutes(routes []netip.Prefix) []netip.Prefix {
	routes = slices.Compact(slices.SortedFunc(slices.Values(routes), netip.Prefix.Compare))
	if len(routes) <= maxRoutes {
		return routes
	}

	type kind struct{ six, private bool }
	kinds := map[kind][]netip.Prefix{}
	for _, r := range routes {
		k := kind{r.Addr().Is6(), r.Addr().IsPrivate()}
		kinds[k] = append(kinds[k], r.Masked())
	}

	lists := [][]netip.Prefix{kinds[kind{false, false}], kinds[kind{false, true}], kinds[kind{true, false}], kinds[kind{true, true}]}
	for count := len(routes); count > maxRoutes; {
		slices.SortStableFunc(lists, func(a, b []netip.Prefix) int { return len(b) - len(a) })
		count -= len(lists[0])
		lists[0] = widen(lists[0])
		count += len(lists[0])
	}
	return slices.SortedFunc(slices.Values(slices.Concat(lists...)), netip.Prefix.Compare)
}

// widen takes one bit off the longest of some sorted prefixes, and drops those that then repeat.
func widen(routes []netip.Prefix) []netip.Prefix {
	longest := slices.MaxFunc(routes, func(a, b netip.Prefix) int { return a.Bits() - b.Bits() }).Bits()
	for i, r := range routes {
		if r.Bits() == longest {
			routes[i] = netip.PrefixFrom(r.Addr(), longest-1).Masked()
		}
	}
	return slices.Compact(routes)
}
