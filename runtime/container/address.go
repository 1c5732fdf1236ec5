package container

import (
	"net/netip"

	"github.com/moby/moby/api/types/network"
)

// StaticAddress returns the IPv4 or IPv6 address that the user chose for an endpoint, or the zero Addr.
func StaticAddress(set *network.EndpointSettings, v6 bool) netip.Addr {
	switch {
	case set == nil || set.IPAMConfig == nil:
		return netip.Addr{}
	case v6:
		return set.IPAMConfig.IPv6Address
	}
	return set.IPAMConfig.IPv4Address
}

// StaticAddresses returns the static addresses of both families, IPv4 first.
func StaticAddresses(set *network.EndpointSettings) []netip.Addr {
	var out []netip.Addr
	for _, v6 := range []bool{false, true} {
		if a := StaticAddress(set, v6); a.IsValid() {
			out = append(out, a)
		}
	}
	return out
}
