package balance

import (
	"fmt"
	"hash/fnv"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// maxBackends is the most backends that fit in one rule's netlink message. Beyond it, each sandbox uses its own subset.
const maxBackends = 1000

// change is an update to the chain of one service address.
type change struct {
	address  netip.Addr
	backends []netip.Addr
	fresh    bool // there is no chain yet
	gone     bool // the chain is to be removed
}

// plan returns the changes that turn have into want: removals first, then updates, each ordered by address.
func plan(have, want Services) []change {
	var removals, updates []change
	for a := range have {
		if _, stays := want[a]; !stays {
			removals = append(removals, change{address: a, gone: true})
		}
	}
	for a, backends := range want {
		if old, had := have[a]; !had || !slices.Equal(old, backends) {
			updates = append(updates, change{address: a, backends: backends, fresh: !had})
		}
	}

	byAddress := func(a, b change) int { return a.address.Compare(b.address) }
	slices.SortFunc(removals, byAddress)
	slices.SortFunc(updates, byAddress)
	return append(removals, updates...)
}

// withStaleFlows returns the services that may have stale flows, with their backends in want. These are the services
// that lose a backend or had none. A flow that began without a backend stays untranslated as long as it is active.
func withStaleFlows(have, want Services) Services {
	out := Services{}
	for _, c := range plan(have, want) {
		lost := func(b netip.Addr) bool { return !slices.Contains(c.backends, b) }
		if len(have[c.address]) == 0 || slices.ContainsFunc(have[c.address], lost) {
			out[c.address] = c.backends
		}
	}
	return out
}

// addsAddress reports whether want has a new address. Flows to it may have begun before the table could count them.
func addsAddress(have, want Services) bool {
	for a := range want {
		if _, had := have[a]; !had {
			return true
		}
	}
	return false
}

// addsOnlyRefusals reports whether want is have, plus addresses without backends. Such an address only refuses
// connections.
func addsOnlyRefusals(have, want Spec) bool {
	isOther := func(c change) bool { return !c.fresh || len(c.backends) > 0 }
	return maps.Equal(have.Sources, want.Sources) && !slices.ContainsFunc(plan(have.Services, want.Services), isOther)
}

// rotated returns the backends in the order in which a sandbox uses them. Each sandbox starts at its own offset, or the
// first backend would serve all clients that connect only once.
func rotated(backends []netip.Addr, sandbox string) []netip.Addr {
	h := fnv.New32a()
	_, _ = h.Write([]byte(sandbox))
	k := int(h.Sum32() % uint32(len(backends)))
	out := slices.Concat(backends[k:], backends[:k])
	return out[:min(len(out), maxBackends)]
}

// layout is the version of the nftables table's format. A version of minictl that writes different rules for the same
// spec must raise it.
const layout = 2

// stamp returns a text that identifies a table's content and gen, the kernel's count of nftables transactions when the
// table was written. The text is stored in the table. If it still matches, the next daemon need neither list nor
// rewrite the table.
func stamp(w Spec, gen uint32) string {
	var text []byte
	for _, a := range slices.SortedFunc(maps.Keys(w.Services), netip.Addr.Compare) {
		text = a.AppendTo(append(text, '\n'))
		for _, b := range w.Services[a] {
			text = b.AppendTo(append(text, ' '))
		}
	}
	for _, own := range slices.SortedFunc(maps.Keys(w.Sources), netip.Addr.Compare) {
		text = own.AppendTo(append(text, '\n'))
		text = w.Sources[own].AppendTo(append(text, " as "...))
	}

	h := fnv.New64a()
	_, _ = h.Write(text)
	return fmt.Sprintf("%d %d %016x", layout, gen, h.Sum64())
}

// chainOf returns the name of an address's chain, using only characters that nft can parse.
func chainOf(a netip.Addr) string { return "to_" + strings.ReplaceAll(a.String(), ":", "_") }
