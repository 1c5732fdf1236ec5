package networks

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
)

// IPv6Only reports whether this host reaches the outside only by IPv6.
func (rt *Routes) IPv6Only() bool { return rt.ipv6Only != nil && rt.ipv6Only() }

// WithOutboundIPv6 adds an IPv6 subnet to a plain IPv4 bridge, so that its containers can reach the outside from an
// IPv6-only host. It returns the updated record. Any other network is returned unchanged.
func (l *Local) WithOutboundIPv6(n *catalog.Network, all []*catalog.Network) (*catalog.Network, error) {
	if n.Has(true) || !l.isPlainBridge(n) || !fitsIPv6(n) {
		return n, nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	current := l.catalog.LocalByID(n.ID)
	switch {
	case current == nil: // removed meanwhile
		return n, nil
	case current.Has(true):
		return current, nil
	}

	wider := *current // a copy: records are immutable
	wider.OutboundIPv6 = true
	wider.Subnets = append(slices.Clone(current.Subnets), netdriver.Subnet{Prefix: catalog.AnySize(true)})

	// Ignore IPv4-only networks: an existing IPv4 overlap must not prevent choosing an IPv6 subnet.
	lacksIPv6 := func(o *catalog.Network) bool { return !o.Has(true) }
	others := slices.DeleteFunc(slices.Concat(all, l.catalog.Local()), lacksIPv6)
	if err := l.subnets.choose(&wider, others, l.subnets.localBlocks(), l.subnets.localULA()); err != nil {
		return nil, err
	}
	return &wider, l.catalog.Keep(&wider)
}

// isPlainBridge reports whether a network is a masquerading bridge that only minictl manages. A link that the user has
// named does not count, because it may be an existing bridge on the host's LAN.
func (l *Local) isPlainBridge(n *catalog.Network) bool {
	masquerades, _ := strconv.ParseBool(cmp.Or(n.Options[bridge.OptionMasquerade], "true")) // validated with the request
	ownLink := n.Options[bridge.OptionName] == "" || n.Predefined() || n.Name == l.gatewayName
	return n.Driver == netdriver.TypeBridge && !n.Internal && n.IPAM == "" && masquerades && ownLink
}

// fitsIPv6 reports whether a bridge's MTU is enough for IPv6 (RFC 8200).
func fitsIPv6(n *catalog.Network) bool {
	mtu, _ := strconv.Atoi(n.Options[bridge.OptionMTU]) // 0 is the default
	return mtu == 0 || mtu >= 1280
}
