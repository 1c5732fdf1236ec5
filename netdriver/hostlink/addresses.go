package hostlink

import (
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
)

// The host gets single addresses and routes rather than the subnets. It could not reach other hosts' containers anyway, and so it
// loses as little as possible of a network behind its default route that has the same numbers.

// gatewayDeviceMTU is in bytes. No packet leaves by that device, but TCP takes its first segment size from there.
const gatewayDeviceMTU = 1500

// addGateways creates or repairs the device with the gateway addresses.
func addGateways(c *nl.Conn, gateways []netip.Addr) (device nl.Link, hasNewAddress bool, err error) {
	device, err = c.Link(gatewayDevice)
	if errdefs.IsNotFound(err) {
		if err := c.AddBridge(gatewayDevice, net.HardwareAddr{0x02, 0x43, 0, 0, 0, 1}, gatewayDeviceMTU); err != nil {
			return device, false, err
		}
		device, err = c.Link(gatewayDevice)
	}
	if err == nil && !device.Up {
		// A stale flow's packets come here until EndStaleFlows. An unanswered ARP request would fail its connection.
		err = c.DisableARP(device.Index)
	}
	if err != nil {
		return device, false, err
	}
	if err := bringUp(c, device, slices.ContainsFunc(gateways, netip.Addr.Is6)); err != nil {
		return device, false, err
	}

	have, err := c.Addresses(device.Index)
	if err != nil {
		return device, false, err
	}
	var missing []netip.Prefix
	for _, a := range gateways {
		if !slices.Contains(have, single(a)) {
			missing = append(missing, single(a))
		}
	}
	return device, len(missing) > 0, c.AddAddresses(device.Index, missing)
}

// removeGateways removes the addresses that are not in keep, and with the last one the device.
func removeGateways(c *nl.Conn, device nl.Link, keep []netip.Addr) error {
	if len(keep) == 0 {
		return c.Delete(device.Index)
	}

	have, err := c.Addresses(device.Index)
	rest := slices.DeleteFunc(slices.Clone(have), func(p netip.Prefix) bool { return !slices.Contains(keep, p.Addr()) })
	if err != nil || len(rest) == len(have) {
		return err
	}
	return c.SetAddresses(device.Index, rest)
}

// bringUp sets a device up. It gets no link-local address and takes no router advertisements.
func bringUp(c *nl.Conn, l nl.Link, needsIPv6 bool) error {
	conf := "net/ipv6/conf/" + l.Name
	err := c.Do(func() (err error) {
		if !l.Up {
			err = errors.Join(nl.SetSysctl(conf+"/addr_gen_mode", "1"), nl.SetSysctl(conf+"/accept_ra", "0"))
		}
		if needsIPv6 { // the host may have it off by default
			err = errors.Join(err, nl.SetSysctl(conf+"/disable_ipv6", "0"))
		}
		return err
	})
	lacksIPv6 := errdefs.IsNotFound(err) && !needsIPv6
	if err != nil && !lacksIPv6 {
		return err
	}

	if l.Up {
		return nil
	}
	return c.SetUp(l.Index)
}

// routeTable is the host's main routing table.
type routeTable struct {
	conn    *nl.Conn
	have    []nl.Route
	rewrite bool // a gateway address is new. When it was removed, IPv6 routes lost it as their source
}

// set gives a device a route to each peer, and removes its other routes to single addresses, except for those in own.
func (t routeTable) set(index int, peers []firewall.HostPeer, own []netip.Addr) (err error) {
	for _, p := range peers {
		route := nl.Route{Index: index, To: single(p.Address)}
		if t.rewrite || !slices.Contains(t.have, route) {
			err = errors.Join(err, t.conn.SetRouteFrom(route, p.Gateway))
		}
	}

	for _, r := range t.have {
		if r.Index != index || !r.To.IsSingleIP() || slices.Contains(own, r.To.Addr()) {
			continue
		}
		if !slices.ContainsFunc(peers, func(p firewall.HostPeer) bool { return p.Address == r.To.Addr() }) {
			err = errors.Join(err, t.conn.DeleteRoute(index, r.To))
		}
	}
	return err
}
