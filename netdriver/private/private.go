// Package private defines the addresses that no stranger on the internet can come from.
package private

import (
	"net/netip"
	"slices"
)

var ranges = []netip.Prefix{
	netip.MustParsePrefix("10.0.0.0/8"),
	netip.MustParsePrefix("100.64.0.0/10"), // Tailscale, NetBird and carriers' NAT (RFC 6598)
	netip.MustParsePrefix("127.0.0.0/8"),
	netip.MustParsePrefix("169.254.0.0/16"),
	netip.MustParsePrefix("172.16.0.0/12"),
	netip.MustParsePrefix("192.168.0.0/16"),
	netip.MustParsePrefix("::1/128"),
	netip.MustParsePrefix("fc00::/7"),
	netip.MustParsePrefix("fe80::/10"),
}

// Ranges returns the ranges of loopback, links, private networks and VPNs.
func Ranges() []netip.Prefix { return slices.Clone(ranges) }

// Contains reports whether an address is in one of the Ranges.
func Contains(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	return slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// IsPublic reports whether an address is one of the internet's.
func IsPublic(a netip.Addr) bool { return a.IsGlobalUnicast() && !Contains(a) }
