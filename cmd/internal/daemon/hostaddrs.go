package daemon

import (
	"maps"
	"net/netip"
	"os"

	"github.com/minictl/minictl/cmd/internal/host/network/ingress"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver/hostlink"
	"github.com/minictl/minictl/netdriver/nl"
)

// routedPrefixes returns the address ranges that the subnet of a new network must avoid: the prefixes in this host's
// routing table, and the addresses of its name servers.
func routedPrefixes() ([]netip.Prefix, error) {
	conn, err := nl.Here()
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	// Leave out the overlays' routes by their link, not by their prefix: the host's LAN may have the same prefix.
	prefixes, err := conn.Routes(leadsToOverlay)
	if err != nil {
		return nil, err
	}

	// A name server may lie behind the default route, where none of these prefixes covers it.
	return append(prefixes, nameServerPrefixes()...), nil
}

// nameServerPrefixes returns a single-address prefix for each of this host's name servers, except for loopback and
// link-local addresses.
func nameServerPrefixes() []netip.Prefix {
	var prefixes []netip.Prefix
	for _, path := range []string{"/etc/resolv.conf", dnsd.ResolvedPath} {
		conf, _ := os.ReadFile(path) // a missing file names no server
		servers, _, _ := dnsd.ParseResolvConf(conf)
		for _, server := range servers {
			addr := server.Addr().Unmap()
			if !addr.IsLoopback() && !addr.IsLinkLocalUnicast() {
				prefixes = append(prefixes, netip.PrefixFrom(addr.WithZone(""), addr.BitLen()))
			}
		}
	}
	return prefixes
}

// interfaceAddresses returns this host's routable addresses by interface name, except for those on overlays.
func interfaceAddresses() (addrs map[string][]netip.Prefix, err error) {
	err = nl.With(func(conn *nl.Conn) error {
		addrs, err = conn.RoutableAddresses()
		return err
	})
	maps.DeleteFunc(addrs, func(link string, _ []netip.Prefix) bool { return leadsToOverlay(link) })
	return addrs, err
}

func leadsToOverlay(link string) bool { return link == ingress.Link || hostlink.IsDevice(link) }
