package catalog

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/ipam"
)

// IngressName is docker's name for the network over which hosts forward connections to services' ports.
const IngressName = "ingress"

// Network is a network's record.
type Network struct {
	ID          string             `json:"id"`
	Name        string             `json:"name"`
	Created     time.Time          `json:"created"`
	Scope       string             `json:"scope"`
	AskedScope  string             `json:"askedScope,omitempty"` // the scope as the request spelled it
	Driver      string             `json:"driver"`
	EnableIPv6  bool               `json:"enableIPv6,omitempty"`
	DisableIPv4 bool               `json:"disableIPv4,omitempty"`
	Subnets     []netdriver.Subnet `json:"subnets,omitempty"` // IPv4 first
	VNI         uint32             `json:"vni,omitempty"`
	Internal    bool               `json:"internal,omitempty"`
	Attachable  bool               `json:"attachable,omitempty"`
	Ingress     bool               `json:"ingress,omitempty"` // connects the hosts, for services' ports
	Edge        bool               `json:"edge,omitempty"`    // between the proxies and the replicas of services with routes
	Options     map[string]string  `json:"options,omitempty"`
	Labels      map[string]string  `json:"labels,omitempty"`
	IPAMOptions map[string]string  `json:"ipamOptions,omitempty"`
	IPAM        string             `json:"ipam,omitempty"`  // the plugin that manages the addresses; empty: minictl does
	State       map[string]string  `json:"state,omitempty"` // options that the driver's plugin added for all hosts
	Asked       json.RawMessage    `json:"asked,omitempty"` // the default bridge's settings; empty: docker's

	// Hubs are set by minictl network update, and never by a request to create the network.
	Hubs api.Hubs `json:"hubs,omitempty"`

	// OutboundIPv6 means that the IPv6 subnet was added automatically, for outbound traffic on a host without IPv4.
	OutboundIPv6 bool `json:"outboundIPv6,omitempty"`

	ConfigFrom string                 `json:"configFrom,omitempty"` // the name of a config-only network
	Request    *network.CreateRequest `json:"request,omitempty"`    // see Template

	Rev store.Revision `json:"-"` // of its record in the cluster's store

	gateways []netip.Addr // that the user asked for
}

// Global reports whether all hosts of the cluster have the network.
func (n *Network) Global() bool { return n.Scope == ScopeGlobal }

// HasReserves reports whether each host reserves some addresses of a global network for its containers. Hosts cannot
// reserve an IPAM plugin's addresses, and the ingress network has no containers.
func (n *Network) HasReserves() bool { return n.IPAM == "" && !n.Ingress }

// Predefined reports whether the network is bridge, host or none, which every host has from the start.
func (n *Network) Predefined() bool {
	return !n.Global() && (n.Name == network.NetworkBridge || n.Name == network.NetworkHost || n.Name == network.NetworkNone)
}

// CNI reports whether CNI plugins choose the addresses of the network's endpoints.
func (n *Network) CNI() bool { return n.Driver == netdriver.TypeCNI }

// OnWire reports whether the network attaches containers directly to the LAN of a host interface.
func (n *Network) OnWire() bool {
	return n.Driver == netdriver.TypeMacvlan || n.Driver == netdriver.TypeIPvlan
}

// CalledBy reports whether ref is the network's name or a prefix of its ID. ref may match other networks too.
func (n *Network) CalledBy(ref string) bool {
	return n.Name == ref || ref != "" && strings.HasPrefix(n.ID, ref)
}

// Unchanged returns the condition that the cluster's record of the network is as it was read.
func (n *Network) Unchanged() store.Cond {
	if n.PerHost() {
		return store.Cond{Key: KeyPerHost + n.ID, Rev: n.Rev}
	}
	return store.Cond{Key: KeyNetwork + n.ID, Rev: n.Rev}
}

// ForDriver returns the network as its driver needs it.
func (n *Network) ForDriver() netdriver.Network {
	options := n.Options
	if len(n.State) > 0 {
		options = maps.Clone(n.Options)
		if options == nil {
			options = map[string]string{}
		}
		maps.Copy(options, n.State)
	}
	return netdriver.Network{
		ID:       netdriver.NetworkID(n.ID),
		Name:     n.Name,
		Driver:   n.Driver,
		Subnets:  n.Subnets,
		Internal: n.Internal,
		Global:   n.Global(),
		VNI:      n.VNI,
		Options:  options,
	}
}

// View returns the network in docker's form.
func (n *Network) View() network.Network {
	v := network.Network{
		Name:       n.Name,
		ID:         n.ID,
		Created:    n.Created,
		Scope:      n.listedScope(),
		Driver:     n.Driver,
		EnableIPv4: !n.DisableIPv4,
		EnableIPv6: n.EnableIPv6,
		Internal:   n.Internal,
		Attachable: n.Attachable,
		Ingress:    n.Ingress,
		ConfigOnly: n.ConfigOnly(),
		ConfigFrom: network.ConfigReference{Network: n.ConfigFrom},
		Options:    n.Options,
		Labels:     n.Labels,
		IPAM:       network.IPAM{Driver: cmp.Or(n.IPAM, "default"), Options: n.IPAMOptions, Config: []network.IPAMConfig{}},
	}

	if n.Template() && n.Request.IPAM != nil {
		v.IPAM.Driver = cmp.Or(n.Request.IPAM.Driver, v.IPAM.Driver)
		v.IPAM.Config = append(v.IPAM.Config, n.Request.IPAM.Config...)
	}
	if n.CNI() {
		v.IPAM.Driver = n.Driver
	}
	for _, s := range n.Subnets {
		v.IPAM.Config = append(v.IPAM.Config, network.IPAMConfig{Subnet: s.Prefix, Gateway: s.Gateway, IPRange: s.Range, AuxAddress: s.Aux})
	}
	if v.Options == nil {
		v.Options = map[string]string{}
	}
	if v.Labels == nil {
		v.Labels = map[string]string{}
	}
	return v
}

// Pool returns the network's pool for an address's IP family. The error is errdefs.ErrInvalidArgument if the address is
// outside the pool or cannot be assigned.
func (n *Network) Pool(a netip.Addr) (ipam.Pool, error) {
	var pool ipam.Pool
	for _, p := range ipam.Pools(n.Subnets) {
		if p.Is6() == a.Is6() {
			pool = p
		}
	}
	return pool, pool.Check(a)
}

// CheckAddresses refuses addresses that are outside the network's pools or cannot be assigned.
func (n *Network) CheckAddresses(asked []netip.Addr) error {
	for _, a := range asked {
		if _, err := n.Pool(a); err != nil {
			return err
		}
	}
	return nil
}

// Has reports whether the network has a subnet of the family.
func (n *Network) Has(v6 bool) bool {
	return slices.ContainsFunc(n.Subnets, func(s netdriver.Subnet) bool { return s.Prefix.Addr().Is6() == v6 })
}

// Wants reports whether the network needs a subnet of the family that minictl chooses.
func (n *Network) Wants(v6 bool) bool {
	if n.CNI() {
		return false
	}
	if v6 {
		return n.EnableIPv6
	}
	return !n.DisableIPv4
}

// GatewayMode returns the mode that a bridge was given for a family, or "".
func (n *Network) GatewayMode(v6 bool) firewall.Mode {
	if v6 {
		return firewall.Mode(n.Options[bridge.OptionMode6])
	}
	return firewall.Mode(n.Options[bridge.OptionMode4])
}
