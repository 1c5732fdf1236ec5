package daemon

import (
	"net/netip"
	"os"

	"github.com/minictl/minictl/cmd/internal/host/network/ingress"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver/nl"
)

// routedPrefixes returns the prefixes that this host has routedPrefixes to, and its name servers, which may lie behind the default
// route. The ingress network's are left out by their link: the host's LAN may have the same prefix.
func routedPrefixes() ([]netip.Prefix, error) {
	c, err := nl.Here()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	out, err := c.Routes(ingress.Link)
	if err != nil {
		return nil, err
	}

	for _, path := range []string{"/etc/resolv.conf", dnsd.ResolvedPath} {
		conf, _ := os.ReadFile(path) // a host without one has no server to lose
		servers, _, _ := dnsd.ParseResolvConf(conf)
		for _, s := range servers {
			if a := s.Addr().Unmap(); !a.IsLoopback() && !a.IsLinkLocalUnicast() {
				out = append(out, netip.PrefixFrom(a.WithZone(""), a.BitLen()))
			}
		}
	}
	return out, nil
}

// interfaceAddresses returns this host's interfaceAddresses by interface, without those on the ingress network.
func interfaceAddresses() (all map[string][]netip.Prefix, err error) {
	err = nl.With(func(c *nl.Conn) error {
		all, err = c.RoutableAddresses()
		return err
	})
	delete(all, ingress.Link)
	return all, err
}
