package hostlink

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// The veth is no port of the overlay's bridge, so no frame from the tunnel reaches the host. Classifiers (program.go) pass frames
// between it and the local containers' ports. The host's end has the bridge's MAC, which the containers know as their gateway's.

// innerEnd is the name of the veth's end in the network's namespace.
const innerEnd = "host0"

// directPort is a container's port on the overlay's bridge, with the addresses that need the veth.
type directPort struct {
	nl.Link
	mac   nl.HardwareAddr // the container's
	peers []firewall.HostPeer
}

// setVeth creates or repairs a network's veth, if one of its containers needs it.
func (h *Host) setVeth(table routeTable, n Network) error {
	name := n.rules().Interface
	if name == "" {
		return nil
	}

	inner, err := nl.At(h.cfg.Namespace(n.ID))
	if err == nil {
		defer inner.Close()
		err = connect(table, inner, name, n)
	}
	if err != nil && !errdefs.IsNotFound(err) { // the namespace or a port may have gone with its container just now
		return fmt.Errorf("network %s: %w", n.Name, err)
	}
	return nil
}

func connect(table routeTable, inner *nl.Conn, name string, n Network) error {
	ports, err := directPorts(inner, n)
	if err != nil || len(ports) == 0 {
		return err
	}
	bridge, err := inner.LinkAt(ports[0].Master)
	if err != nil {
		return err
	}

	hasIPv6 := slices.ContainsFunc(n.rules().Gateways, netip.Addr.Is6)
	hostEnd, err := ensurePair(table.conn, inner, name, bridge, hasIPv6)
	if err != nil {
		return err
	}

	errs := []error{setFilter(inner, hostEnd.Peer, toBridge(bridge.Index))}
	var peers []firewall.HostPeer
	var neighbours []nl.Entry
	for _, port := range ports {
		errs = append(errs, setFilter(inner, port.Index, toHost(hostEnd.Peer, bridge.MAC, port.peers)))
		peers = append(peers, port.peers...)
		for _, p := range port.peers {
			neighbours = append(neighbours, nl.Entry{Address: p.Address, MAC: port.mac, Permanent: true})
		}
	}
	return errors.Join(append(errs, setNeighbours(table.conn, hostEnd.Index, neighbours), table.set(hostEnd.Index, peers, nil))...)
}

// directPorts leaves out the endpoints whose port is missing. The overlay's repair brings it back.
func directPorts(inner *nl.Conn, n Network) (ports []directPort, err error) {
	for _, e := range n.Endpoints {
		peers := n.directPeers(e)
		if len(peers) == 0 {
			continue
		}

		link, err := sandbox.Port(inner, e.ID)
		if err != nil {
			return nil, err
		}
		if mac, hasMAC := nl.MAC(e.MAC); hasMAC && link.Master != 0 {
			ports = append(ports, directPort{Link: link, mac: mac, peers: peers})
		}
	}
	return ports, nil
}

// ensurePair creates or repairs the veth pair, and returns the host's end.
func ensurePair(host, inner *nl.Conn, name string, bridge nl.Link, hasIPv6 bool) (hostEnd nl.Link, err error) {
	end, err := inner.Link(innerEnd)
	if errdefs.IsNotFound(err) {
		// The pair of a namespace that was replaced exists until the kernel has freed that namespace.
		if stale, err := host.Link(name); err == nil {
			_ = host.Delete(stale.Index) // AddVeth fails if it is still there
		}
		if err := inner.AddVeth(nl.Veth{Name: innerEnd, MTU: bridge.MTU, PeerName: name, PeerMAC: bridge.MAC, PeerNS: nl.Self}); err != nil {
			return hostEnd, err
		}
		end, err = inner.Link(innerEnd)
	}
	if err != nil {
		return hostEnd, err
	}
	if hostEnd, err = host.Link(name); err != nil {
		return hostEnd, err
	}

	if hostEnd.MTU != bridge.MTU || end.MTU != bridge.MTU {
		err = errors.Join(host.SetMTU(hostEnd.Index, bridge.MTU), inner.SetMTU(end.Index, bridge.MTU))
	}
	return hostEnd, errors.Join(err, bringUp(inner, end, false), bringUp(host, hostEnd, hasIPv6))
}

// setNeighbours replaces a device's neighbour entries. The host cannot ask for them, since no broadcast crosses the veth.
func setNeighbours(c *nl.Conn, index int, want []nl.Entry) error {
	have, err := c.Neighbours(index)
	if err != nil {
		return err
	}
	for _, entry := range have {
		if !slices.ContainsFunc(want, func(w nl.Entry) bool { return w.Address == entry.Address }) {
			err = errors.Join(err, c.DeleteNeighbour(index, entry))
		}
	}
	for _, entry := range want {
		if !slices.Contains(have, entry) {
			err = errors.Join(err, c.SetNeighbour(index, entry))
		}
	}
	return err
}

// removeVeth removes a veth, and the classifiers that lead to it.
func (h *Host) removeVeth(host *nl.Conn, hostEnd nl.Link) error {
	id := netdriver.NetworkID(strings.TrimPrefix(hostEnd.Name, vethPrefix))
	if inner, err := nl.At(h.cfg.Namespace(id)); err == nil {
		defer inner.Close()
		// A port may vanish meanwhile. A classifier that stays only drops packets for the gateway.
		_ = inner.EachLink(func(l nl.Link) error { return inner.RemoveFilter(l.Index, nl.HostFilter) })
	}
	return host.Delete(hostEnd.Index)
}
