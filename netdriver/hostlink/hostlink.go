// Package hostlink puts the host on overlay networks, as it is on a bridge's. The host has each network's gateway addresses,
// and its programs reach the containers that run on it. Nothing is routed for other machines or other networks.
//
// A container's packets to its gateway take one of two ways; see ../overlay/DESIGN.md:
//
//   - An interface that carries a hidden gateway endpoint sends them over the gateway bridge. The firewall translates between
//     that bridge's addresses and the overlay's.
//   - Any other interface sends them over a veth pair between the network's namespace and the host (veth.go).
package hostlink

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
)

// The names of the host's devices.
const (
	gatewayDevice = "mini_host" // a bridge without ports, which holds the gateway addresses of all networks
	vethPrefix    = "mh-"       // followed by a network's short ID
)

// IsDevice reports whether a device of the host is this package's.
func IsDevice(name string) bool {
	id, isVeth := strings.CutPrefix(name, vethPrefix)
	return name == gatewayDevice || isVeth && len(id) == 12 && strings.Trim(id, "0123456789abcdef") == ""
}

// Network is an overlay that the host should be on.
type Network struct {
	netdriver.Network
	Endpoints []Endpoint // those on this host
}

// Endpoint is a container's endpoint on a Network.
type Endpoint struct {
	netdriver.Endpoint
	// Hidden is the hidden gateway endpoint that the interface carries, with the bridge's addresses as its gateways. It may be zero.
	Hidden netdriver.Endpoint
}

// Spec is the desired state.
type Spec struct {
	Networks []Network      // of two that overlap, the host is on the first
	Reserved []netip.Prefix // addresses that the host must go on reaching, even if only its default route leads there
}

// Conflict says why the host stays off a network.
type Conflict struct {
	Network string // its name
	Subnet  netip.Prefix
	Route   netip.Prefix // overlaps Subnet, and leads elsewhere
}

// Firewall writes the packet rules.
type Firewall interface {
	SetHostNetworks(ctx context.Context, networks []firewall.HostNetwork) error
	IsHeld() bool
}

// Config configures a Host.
type Config struct {
	Firewall Firewall
	// Namespace returns the path of an overlay's namespace. It must accept a short ID.
	Namespace func(netdriver.NetworkID) string
}

// Host is the host's side of the networks. Its methods must be called from the host's network namespace.
type Host struct {
	cfg Config

	mu      sync.Mutex
	written *written                         // nil unless the last change has succeeded, and has put the host on a network
	peers   map[netip.Addr]firewall.HostPeer // by Address
	changed map[netip.Addr]bool              // the keys of peers that have changed since EndStaleFlows
}

// New returns a Host. It does not touch the kernel.
func New(cfg Config) *Host { return &Host{cfg: cfg, changed: map[netip.Addr]bool{}} }

// Set makes the kernel match the spec, and returns the networks that it has left out. While the firewall is held, Set adds nothing, and
// must be called again afterwards.
func (h *Host) Set(ctx context.Context, spec Spec) (conflicts []Conflict, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.written = nil
	err = nl.With(func(c *nl.Conn) error {
		devices, err := listDevices(c)
		if err != nil {
			return err
		}

		var networks []Network
		if len(spec.Networks) > 0 {
			routed, err := routedElsewhere(c, devices)
			if err != nil {
				return err
			}
			networks, conflicts = withoutConflicts(spec.Networks, append(routed, spec.Reserved...))
		}
		device, err := h.apply(ctx, c, devices, networks)
		if err == nil && device != 0 {
			h.written = &written{device: device, fixed: withoutHidden(spec.Networks), networks: networks}
		}
		return err
	})
	if err != nil {
		err = fmt.Errorf("put the host on its containers' networks: %w", err)
	}
	return conflicts, err
}

// IsOnNetworks reports whether the host is on any network, even if an earlier daemon has put it there.
func (h *Host) IsOnNetworks() bool {
	return nl.With(func(c *nl.Conn) error {
		_, err := c.Link(gatewayDevice)
		return err
	}) == nil
}

// apply removes, writes the rules, and then adds. So no address and no veth exists without the rules that guard it. It returns the
// index of the gateway device, or 0 if it has added nothing.
func (h *Host) apply(ctx context.Context, c *nl.Conn, devices []nl.Link, networks []Network) (index int, err error) {
	rules, gateways, hidden := plan(networks)
	for _, l := range devices {
		var err error
		switch {
		case l.Name == gatewayDevice:
			err = removeGateways(c, l, gateways)
		case !slices.ContainsFunc(rules, func(r firewall.HostNetwork) bool { return r.Interface == l.Name }):
			err = h.removeVeth(c, l)
		}
		if err != nil {
			return 0, err
		}
	}

	if err := h.cfg.Firewall.SetHostNetworks(ctx, rules); err != nil {
		return 0, err
	}
	h.recordPeers(rules)
	if len(gateways) == 0 || h.cfg.Firewall.IsHeld() {
		return 0, nil
	}

	device, hasNewAddress, err := addGateways(c, gateways)
	if err != nil {
		return 0, err
	}
	routes, err := c.MainRoutes()
	if err != nil {
		return 0, err
	}
	table := routeTable{conn: c, have: routes, rewrite: hasNewAddress}

	// These routes only choose the source address. The firewall then sends the packets to the gateway bridge.
	errs := []error{table.set(device.Index, hidden, gateways)}
	for _, n := range networks {
		errs = append(errs, h.setVeth(table, n))
	}
	return device.Index, errors.Join(errs...)
}

// plan returns the networks' rules and gateway addresses, and the peers that have a hidden gateway endpoint.
func plan(networks []Network) (rules []firewall.HostNetwork, gateways []netip.Addr, hidden []firewall.HostPeer) {
	for _, n := range networks {
		r := n.rules()
		rules, gateways = append(rules, r), append(gateways, r.Gateways...)
		hidden = append(hidden, slices.DeleteFunc(slices.Clone(r.Containers), func(p firewall.HostPeer) bool { return !p.Hidden.IsValid() })...)
	}
	return rules, gateways, hidden
}

// rules returns the network as the firewall needs it.
func (n Network) rules() firewall.HostNetwork {
	r := firewall.HostNetwork{Device: gatewayDevice, Internal: n.Internal}
	for _, s := range n.Subnets {
		if s.Gateway.IsValid() {
			r.Gateways = append(r.Gateways, s.Gateway)
		}
	}
	for _, e := range n.Endpoints {
		r.Containers = append(r.Containers, n.peers(e)...)
		if len(n.directPeers(e)) > 0 {
			r.Interface = vethPrefix + n.ID.Short()
		}
	}
	return r
}

// peers returns those of an endpoint's addresses whose subnet has a gateway.
func (n Network) peers(e Endpoint) (peers []firewall.HostPeer) {
	for _, own := range e.Addresses() {
		i := slices.IndexFunc(n.Subnets, func(s netdriver.Subnet) bool { return s.Prefix.Contains(own.Addr()) && s.Gateway.IsValid() })
		if i < 0 {
			continue
		}

		p := firewall.HostPeer{Address: own.Addr(), Gateway: n.Subnets[i].Gateway}
		p.Hidden, p.HiddenGateway = e.Hidden.Address.Addr(), e.Hidden.Gateway
		if own.Addr().Is6() {
			p.Hidden, p.HiddenGateway = e.Hidden.Address6.Addr(), e.Hidden.Gateway6
		}
		peers = append(peers, p)
	}
	return peers
}

// directPeers returns the peers that need the veth.
func (n Network) directPeers(e Endpoint) []firewall.HostPeer {
	return slices.DeleteFunc(n.peers(e), func(p firewall.HostPeer) bool { return p.Hidden.IsValid() })
}

func listDevices(c *nl.Conn) ([]nl.Link, error) {
	links, err := c.Links()
	return slices.DeleteFunc(links, func(l nl.Link) bool { return !IsDevice(l.Name) }), err
}

// Prune removes this package's devices from the calling thread's namespace.
func Prune() error {
	return nl.With(func(c *nl.Conn) error { return c.DeleteMatching(func(l nl.Link) bool { return IsDevice(l.Name) }) })
}
