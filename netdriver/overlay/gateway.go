package overlay

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
	"github.com/minictl/minictl/netdriver/staticnat"
)

// A container reaches the outside through an endpoint on a bridge of the host, its gateway endpoint. That endpoint can be
// hidden: its interface is then in the overlay's namespace instead of the container's, and package staticnat joins it to
// the container's interface on the overlay.

// gatewayMTU is the MTU of the host's bridge, in bytes. An overlay on a LAN with jumbo frames has a larger one.
const gatewayMTU = 1500

// GatewaySandbox returns the namespace in which the bridge's driver must create a hidden gateway endpoint. The network
// must have an endpoint on this host.
func (d *Driver) GatewaySandbox(id netdriver.NetworkID) (netdriver.Sandbox, error) {
	s := netdriver.Sandbox{ID: string(id), Path: d.file(id)}
	if err := sandbox.Do(s.Path, setGatewaySysctls); err != nil {
		return s, fmt.Errorf("prepare network %s for a gateway endpoint: %w", id.Short(), err)
	}
	return s, nil
}

// setGatewaySysctls overrides the settings that the namespace has inherited from the host.
func setGatewaySysctls() error {
	// The kernel must not route what staticnat ignores, or the host's bridge would reach into the overlay.
	return errors.Join(disableForwarding(),
		// All hidden endpoints are in one subnet. Each interface must answer ARP for its own address, and for no other.
		nl.SetSysctl("net/ipv4/conf/all/arp_ignore", "1"),
		nl.SetSysctl("net/ipv4/conf/all/arp_filter", "0"),
		nl.SetSysctl("net/ipv4/conf/default/arp_filter", "0"),
		nl.SetSysctl("net/ipv4/conf/all/rp_filter", "0"),
		nl.SetSysctl("net/ipv4/conf/default/rp_filter", "0"))
}

// disableForwarding turns off the routing that the namespace has inherited from the host.
func disableForwarding() error {
	err := nl.SetSysctl(nl.Forwarding6, "0")
	if errdefs.IsNotFound(err) { // a kernel without IPv6
		err = nil
	}
	return errors.Join(err, nl.SetSysctl(nl.Forwarding, "0"))
}

// SetGateway joins a hidden gateway endpoint to the interface that a container has on the network. The bridge's driver must
// have created the endpoint in GatewaySandbox. The gateways of the endpoint are the bridge's addresses.
func (d *Driver) SetGateway(id netdriver.NetworkID, container netdriver.Sandbox, gateway netdriver.Endpoint) error {
	nw := d.acquire(id)
	defer nw.mu.Unlock()

	own, isAttached := nw.endpointIn(container)
	if !isAttached {
		return fmt.Errorf("set gateway: the container has no endpoint on network %s: %w", id.Short(), errdefs.ErrNotFound)
	}

	c, err := nl.At(d.file(id))
	if err != nil {
		return fmt.Errorf("set gateway: %w", err)
	}
	defer c.Close()

	nw.gateways[own] = gateway
	if _, err := nw.connectGateway(c, own); err != nil {
		return fmt.Errorf("set gateway: %w", err)
	}
	return nil
}

// RemoveGateway undoes SetGateway. It must be called before the bridge's driver removes the endpoint, and succeeds if the
// container or the network is already gone.
func (d *Driver) RemoveGateway(id netdriver.NetworkID, gateway netdriver.EndpointID) error {
	if !d.known(id) {
		return nil
	}
	nw := d.acquire(id)
	defer nw.mu.Unlock()

	c, err := nl.At(d.file(id))
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove gateway: %w", err)
	}
	defer c.Close()

	for own, g := range nw.gateways {
		if g.ID == gateway {
			return nw.disconnectGateway(c, own)
		}
	}
	return nil
}

// DeleteGateway deletes the interface of a hidden gateway endpoint whose container has ended. The caller must still call both drivers'
// Leave. The kernel takes tens of milliseconds, for which DeleteGateway holds no lock, so that many deletions can wait together.
func (d *Driver) DeleteGateway(id netdriver.NetworkID, gateway netdriver.Endpoint) error {
	c, err := nl.At(d.file(id))
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("delete gateway: %w", err)
	}
	defer c.Close()

	link, err := c.Link(gateway.Interface)
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("delete gateway: %w", err)
	}
	return errors.Join(removeHostRoutes(link, gateway), c.Delete(link.Index))
}

// Received returns what a container with a hidden gateway endpoint has received on the network and from the gateway.
func (d *Driver) Received(id netdriver.NetworkID, container netdriver.Sandbox) (nl.Traffic, error) {
	if !d.known(id) {
		return nl.Traffic{}, fmt.Errorf("network %s: %w", id.Short(), errdefs.ErrNotFound)
	}
	nw := d.acquire(id)
	own, _ := nw.endpointIn(container)
	gateway := nw.gateways[own]
	nw.mu.Unlock()

	c, err := nl.At(d.file(id))
	if err != nil {
		return nl.Traffic{}, err
	}
	defer c.Close()

	port, portErr := sandbox.Port(c, own)
	link, linkErr := c.Link(gateway.Interface)
	sum := nl.Traffic{Bytes: port.Sent.Bytes + link.Received.Bytes, Packets: port.Sent.Packets + link.Received.Packets}
	return sum, errors.Join(portErr, linkErr)
}

// endpointIn returns the ID of a container's endpoint on the network.
func (nw *network) endpointIn(container netdriver.Sandbox) (netdriver.EndpointID, bool) {
	for id, local := range nw.endpoints {
		if local.sandbox.Path == container.Path {
			return id, true
		}
	}
	return "", false
}

// connectGateway installs or repairs the translation for an endpoint, and reports whether it was wrong. It does nothing
// while one of the two links is missing: the repair of that link calls it again.
func (nw *network) connectGateway(c *nl.Conn, id netdriver.EndpointID) (changed bool, err error) {
	gateway, hasGateway := nw.gateways[id]
	if !hasGateway {
		return false, nil
	}

	port, err := sandbox.Port(c, id)
	if err != nil || port.Index == 0 {
		return false, err
	}
	link, err := c.Link(gateway.Interface)
	if errdefs.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	br, err := c.Link(bridgeName)
	if err != nil {
		return false, err
	}
	hostBridge, err := hostBridgeOf(link)
	if err != nil || hostBridge.Index == 0 {
		return false, err
	}

	own := nw.endpoints[id].endpoint
	changed, err = staticnat.Set(c, staticnat.Spec{
		Inner: staticnat.Side{
			Link: port.Index, MAC: own.MAC, GatewayMAC: br.MAC,
			IPv4: nw.withGateway(own.Address), IPv6: nw.withGateway(own.Address6),
		},
		Outer: staticnat.Side{
			Link: link.Index, MAC: gateway.MAC, GatewayMAC: hostBridge.MAC,
			IPv4: staticnat.Addresses{Container: gateway.Address.Addr(), Gateway: gateway.Gateway},
			IPv6: staticnat.Addresses{Container: gateway.Address6.Addr(), Gateway: gateway.Gateway6},
		},
	})
	if err != nil || !staticnat.DropsOversized() {
		return changed, err
	}
	return changed, limitHostRoutes(hostBridge, gateway, min(port.MTU, gatewayMTU))
}

// disconnectGateway removes an endpoint's translation, if it has one.
func (nw *network) disconnectGateway(c *nl.Conn, id netdriver.EndpointID) error {
	gateway, hasGateway := nw.gateways[id]
	if !hasGateway {
		return nil
	}
	delete(nw.gateways, id)

	port, err := sandbox.Port(c, id)
	if port.Index != 0 {
		err = staticnat.Clear(c, port.Index)
	}

	link, linkErr := c.Link(gateway.Interface)
	if linkErr != nil { // it is gone, and its filter with it
		return err
	}
	return errors.Join(err, staticnat.Clear(c, link.Index), removeHostRoutes(link, gateway))
}

// withGateway returns an endpoint's address together with the gateway of its subnet.
func (nw *network) withGateway(address netip.Prefix) staticnat.Addresses {
	for _, s := range nw.spec.Subnets {
		if s.Prefix.Contains(address.Addr()) {
			return staticnat.Addresses{Container: address.Addr(), Gateway: s.Gateway}
		}
	}
	return staticnat.Addresses{}
}

// hostBridgeOf returns the bridge that a hidden gateway endpoint's interface leads to. Its index is 0 if there is none.
func hostBridgeOf(link nl.Link) (bridge nl.Link, err error) {
	err = nl.With(func(host *nl.Conn) error {
		port, err := host.LinkAt(link.Peer)
		if err != nil || port.Master == 0 {
			return err
		}
		bridge, err = host.LinkAt(port.Master)
		return err
	})
	return bridge, err
}

// limitHostRoutes makes the host fragment a packet that is too large for the container, or tell its sender.
func limitHostRoutes(hostBridge nl.Link, gateway netdriver.Endpoint, mtu int) error {
	return nl.With(func(host *nl.Conn) (err error) {
		for _, to := range hostPrefixes(gateway) {
			err = errors.Join(err, host.SetRoute(nl.Route{Index: hostBridge.Index, To: to, MTU: mtu}))
		}
		return err
	})
}

// removeHostRoutes undoes limitHostRoutes. link is the gateway endpoint's interface.
func removeHostRoutes(link nl.Link, gateway netdriver.Endpoint) error {
	if !staticnat.DropsOversized() {
		return nil
	}
	hostBridge, _ := hostBridgeOf(link) // the routes are gone with their bridge
	if hostBridge.Index == 0 {
		return nil
	}

	return nl.With(func(host *nl.Conn) (err error) {
		for _, to := range hostPrefixes(gateway) {
			err = errors.Join(err, host.DeleteRoute(hostBridge.Index, to))
		}
		return err
	})
}

// hostPrefixes returns an endpoint's addresses as /32 and /128.
func hostPrefixes(e netdriver.Endpoint) []netip.Prefix {
	var out []netip.Prefix
	for _, p := range e.Addresses() {
		out = append(out, netip.PrefixFrom(p.Addr(), p.Addr().BitLen()))
	}
	return out
}
