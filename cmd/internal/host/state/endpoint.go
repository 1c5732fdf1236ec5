package state

import (
	"net"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/netdriver"
)

// Endpoint is one made endpoint: what joins a container's sandbox to one network.
type Endpoint struct {
	ID          string                  `json:"id"`
	NetworkID   string                  `json:"networkID"`
	NetworkName string                  `json:"networkName"`
	Driver      string                  `json:"driver"`
	Key         string                  `json:"key,omitempty"` // the key of Spec.Networks it fulfils; see IsImplicit
	Interface   string                  `json:"interface"`
	Address     netip.Prefix            `json:"address"` // IPv4; invalid on a network without it
	Address6    netip.Prefix            `json:"address6,omitzero"`
	LinkLocal   []netip.Addr            `json:"linkLocal,omitempty"` // more addresses, as asked for
	MAC         string                  `json:"mac"`
	Gateway     netip.Addr              `json:"gateway,omitzero"`
	Gateway6    netip.Addr              `json:"gateway6,omitzero"`
	Default     bool                    `json:"default,omitempty"`  // its gateway is the sandbox's IPv4 default route
	Default6    bool                    `json:"default6,omitempty"` // the same for IPv6
	Names       []string                `json:"names,omitempty"`    // DNS names, the first answers PTR
	Ports       []netdriver.PortMapping `json:"ports,omitempty"`
	PortFamily  netdriver.Family        `json:"portFamily,omitempty"` // set if another endpoint has Ports for the other family
	Sysctls     string                  `json:"sysctls,omitempty"`    // of its interface: net.X.Y.IFNAME.Z=value, with commas between
	Global      bool                    `json:"global,omitempty"`     // its network is the cluster's
	Edge        bool                    `json:"edge,omitempty"`       // its network is the edge network
	Answers     []uint16                `json:"answers,omitempty"`    // there, a replica's routed ports
	// Routes and NoGateway are what its network's driver decided; Options are for the driver.
	Routes    []netdriver.Route `json:"routes,omitempty"`
	NoGateway bool              `json:"noGateway,omitempty"`
	Options   map[string]string `json:"options,omitempty"`
	DNS       netdriver.DNS     `json:"dns,omitzero"` // of CNI networks: as the user asks, else as the network says
	// PortsUnconfirmed is set if a plugin was given Ports, and does not say that it forwards them.
	PortsUnconfirmed bool `json:"portsUnconfirmed,omitempty"`
	// OutboundIPv6 means that Address6 is only the container's way out. Its names and ports lead to Address, because a program that
	// was given an IPv4 network may listen on nothing else.
	OutboundIPv6 bool `json:"outboundIPv6,omitempty"`
	// Carrier is set on a gateway endpoint that the container does not see. It is the ID of the overlay network whose interface
	// carries the endpoint's packets. Interface is then in that network's namespace.
	Carrier string `json:"carrier,omitempty"`
	// Connecting is set until the change that adds it to a running container is finished.
	Connecting bool `json:"connecting,omitempty"`
}

// OnCluster reports whether the endpoint's network is the cluster's, not this host's alone.
func (e *Endpoint) OnCluster() bool { return e.Global }

// IsImplicit reports whether the container has the endpoint without having asked for its network: see OnGateway and Routed.
func (e *Endpoint) IsImplicit() bool { return e.Key == "" }

// Routed reports whether the endpoint is a replica's on the edge network, rather than a proxy's.
func (e *Endpoint) Routed() bool { return e.Edge && e.IsImplicit() }

// OnGateway reports whether the endpoint is on the gateway bridge.
func (e *Endpoint) OnGateway() bool { return e.IsImplicit() && !e.Edge }

// Hidden reports whether the endpoint has no interface in the container; see Carrier.
func (e *Endpoint) Hidden() bool { return e.Carrier != "" }

// HiddenEndpoint returns a container's hidden endpoint, and the endpoint that carries it.
func HiddenEndpoint(all []Endpoint) (hidden, carrier Endpoint, exists bool) {
	for _, hidden := range slices.Backward(all) { // during a change, the last one is the new one
		if i := slices.IndexFunc(all, func(e Endpoint) bool { return e.NetworkID == hidden.Carrier }); hidden.Hidden() && i >= 0 {
			return hidden, all[i], true
		}
	}
	return Endpoint{}, Endpoint{}, false
}

// Addresses returns the endpoint's addresses on its network, IPv4 first.
func (e *Endpoint) Addresses() []netip.Prefix {
	var out []netip.Prefix
	for _, p := range []netip.Prefix{e.Address, e.Address6} {
		if p.IsValid() {
			out = append(out, p)
		}
	}
	return out
}

// InboundAddresses returns the addresses that the endpoint's names lead to.
func (e *Endpoint) InboundAddresses() []netip.Prefix {
	if e.OutboundIPv6 {
		return []netip.Prefix{e.Address}
	}
	return e.Addresses()
}

// Family returns the endpoint's address and gateway of one family.
func (e *Endpoint) Family(v6 bool) (netip.Prefix, netip.Addr) {
	if v6 {
		return e.Address6, e.Gateway6
	}
	return e.Address, e.Gateway
}

// LeadsOutside reports whether a default route of the sandbox goes through the endpoint.
func (e *Endpoint) LeadsOutside() bool { return e.Default || e.Default6 }

// Publishes reports whether clients of a family reach published ports through the endpoint.
func (e *Endpoint) Publishes(v6 bool) bool {
	return len(e.Ports) > 0 && !e.PortsUnconfirmed && e.PortFamily.Has(v6)
}

// HardwareAddr returns the endpoint's MAC address; nil when it has none.
func (e *Endpoint) HardwareAddr() net.HardwareAddr {
	mac, err := net.ParseMAC(e.MAC)
	if err != nil {
		return nil
	}
	return mac
}

// ForDriver returns the endpoint as its network's driver needs it.
func (e *Endpoint) ForDriver() netdriver.Endpoint {
	d := netdriver.Endpoint{
		ID: netdriver.EndpointID(e.ID), Interface: e.Interface, Address: e.Address, Address6: e.Address6, LinkLocal: e.LinkLocal,
		MAC: e.HardwareAddr(), Options: e.Options, Aliases: e.Names, DNS: e.DNS, Routes: slices.Clone(e.Routes), Ports: slices.Clone(e.Ports),
		PortFamily: e.PortFamily, Answers: e.Answers, OutboundIPv6: e.OutboundIPv6,
	}
	if e.Hidden() { // the default routes are on its carrier's interface
		return d
	}
	if e.Default {
		d.Gateway = e.Gateway
	}
	if e.Default6 {
		d.Gateway6 = e.Gateway6
	}
	return d
}

// Record returns the endpoint as other hosts need it. network is the key of its network in the records.
func (e *Endpoint) Record(network, containerID, name string) cluster.Record {
	r := cluster.Record{ID: e.ID, Network: network, Container: containerID, Name: name, Names: e.Names, MAC: e.MAC}
	if e.Address.IsValid() {
		r.Address, r.PrefixLen = e.Address.Addr(), e.Address.Bits()
	}
	if e.Address6.IsValid() {
		r.Address6, r.PrefixLen6 = e.Address6.Addr(), e.Address6.Bits()
	}
	return r
}

// Without returns the endpoints of all that are not among others.
func Without(all, others []Endpoint) []Endpoint {
	return slices.DeleteFunc(slices.Clone(all), func(e Endpoint) bool {
		return slices.ContainsFunc(others, func(o Endpoint) bool { return o.ID == e.ID })
	})
}

// Addrs returns an endpoint's addresses without their prefix lengths.
func Addrs(prefixes []netip.Prefix) []netip.Addr {
	var out []netip.Addr
	for _, p := range prefixes {
		out = append(out, p.Addr())
	}
	return out
}
