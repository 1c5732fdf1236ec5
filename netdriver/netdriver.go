// Package netdriver defines the Container Network Model and the interface of the drivers that implement it.
//
// A Sandbox is one container's network stack. An Endpoint joins one sandbox to one network. A Network is a set of
// endpoints that can reach each other. Each subpackage implements one mechanism, and none of them knows about
// containers, clusters or the API.
package netdriver

import (
	"context"
	"errors"
	"net"
	"net/netip"
)

// NetworkID identifies a network. It has 64 hexadecimal digits.
type NetworkID string

// Short returns the first 12 digits, as used in listings and interface names.
func (id NetworkID) Short() string { return string(id[:min(12, len(id))]) }

// EndpointID identifies an endpoint. It has 64 hexadecimal digits.
type EndpointID string

// Driver names.
const (
	TypeBridge  = "bridge"
	TypeHost    = "host"
	TypeNull    = "null"
	TypeIPvlan  = "ipvlan"
	TypeMacvlan = "macvlan"
	TypeOverlay = "overlay"
	TypeCNI     = "cni"
)

// Subnet is one address range of a network, of either family. A network may have several of each.
type Subnet struct {
	Prefix  netip.Prefix          `json:"prefix"`
	Gateway netip.Addr            `json:"gateway"`
	Range   netip.Prefix          `json:"range,omitzero"` // limits dynamic allocation; zero means all of Prefix
	Aux     map[string]netip.Addr `json:"aux,omitempty"`  // reserved addresses, by user-given name

	// Pool and Space are an IPAM plugin's pool ID and address space. They are empty with the built-in allocator.
	Pool  string `json:"pool,omitempty"`
	Space string `json:"space,omitempty"`
	// PluginGateway is the gateway as the IPAM plugin returned it. It may be only a marker for the plugin's network
	// driver: Calico returns 0.0.0.0/0.
	PluginGateway netip.Prefix `json:"pluginGateway,omitzero"`
}

// Overlaps reports whether the subnet overlaps p. A /0 prefix overlaps nothing: plugins use it to mean "no subnet".
func (s Subnet) Overlaps(p netip.Prefix) bool {
	return s.Prefix.Bits() > 0 && p.Bits() > 0 && s.Prefix.Overlaps(p)
}

// Network is the desired state of a network. Options holds docker's driver options, of which a driver ignores those
// that it does not know.
type Network struct {
	ID       NetworkID
	Name     string
	Driver   string
	Subnets  []Subnet
	Internal bool
	Global   bool   // spans the cluster
	VNI      uint32 // VXLAN network identifier (RFC 7348), overlay networks only
	Options  map[string]string
}

// PortMapping publishes a container's port on the host. An invalid or unspecified HostIP means all host addresses. A
// HostPort of 0 opens the port only at the container's own address.
type PortMapping struct {
	Proto         string     `json:"proto"` // tcp, udp or sctp
	HostIP        netip.Addr `json:"hostIP,omitzero"`
	HostPort      uint16     `json:"hostPort"`
	ContainerPort uint16     `json:"containerPort"`
	// PrivateOnly closes HostPort to machines that have no private address. Only the bridge driver applies it.
	PrivateOnly bool `json:"privateOnly,omitempty"`
}

// RelayedPriority is the socket priority (SO_PRIORITY) by which the firewall recognizes the connections that the daemon relays for
// another machine. Unlike a packet mark, it does not affect routing, and VPNs leave it alone.
const RelayedPriority = 0x6d690020

// Family selects an IP family. The zero value selects both.
type Family int

// The families.
const (
	IPv4 Family = 4
	IPv6 Family = 6
)

// Has reports whether f includes IPv6, or IPv4 if v6 is false.
func (f Family) Has(v6 bool) bool { return f == 0 || v6 == (f == IPv6) }

// Endpoint is the desired state of an endpoint. It has one address for each IP family of its network.
type Endpoint struct {
	ID         EndpointID
	Interface  string       // its name inside the sandbox, such as eth0
	Address    netip.Prefix // IPv4; invalid on a network without it
	Address6   netip.Prefix // IPv6; invalid on a network without it
	LinkLocal  []netip.Addr // additional addresses in 169.254.0.0/16 or fe80::/10
	MAC        net.HardwareAddr
	Gateway    netip.Addr        // next hop of the IPv4 default route; invalid for none
	Gateway6   netip.Addr        // the same for IPv6
	Ports      []PortMapping     // honoured by drivers that publish ports
	PortFamily Family            // the IP family of the clients that reach Ports through this endpoint
	Aliases    []string          // its names on the network, for drivers that pass them on
	DNS        DNS               // the container's resolver settings, for the same drivers
	Routes     []Route           // additional routes through the interface
	Options    map[string]string // the user's driver options
	Answers    []uint16          // if set, only inbound TCP connections to these ports work; honoured by overlays
	Group      string            // see Isolation; honoured by overlays
	Quiet      bool              // the caller announces the addresses (gratuitous ARP), so the driver must not

	// OutboundIPv6 means that Address6 serves only outbound connections, as for an IPv4 network on an IPv6-only host.
	// Ports then lead to Address, as if the endpoint had no Address6.
	OutboundIPv6 bool

	// Unchanged means that the endpoint was joined with the same settings before, perhaps by an earlier daemon. If its
	// bridge port still exists, the driver need not configure the sandbox again. Reconfiguring takes most of a daemon's
	// startup time, and overwrites routes that the container has set itself.
	Unchanged bool
}

// DNS holds resolver settings. The zero value sets nothing.
type DNS struct {
	Servers []netip.Addr `json:"servers,omitempty"`
	Search  []string     `json:"search,omitempty"`  // domains
	Options []string     `json:"options,omitempty"` // of resolv.conf(5)
}

// Route is a static route.
type Route struct {
	To  netip.Prefix `json:"to"`
	Via netip.Addr   `json:"via,omitzero"` // invalid for an on-link route
}

// Addresses returns the endpoint's addresses, IPv4 first.
func (e Endpoint) Addresses() []netip.Prefix {
	var out []netip.Prefix
	for _, p := range []netip.Prefix{e.Address, e.Address6} {
		if p.IsValid() {
			out = append(out, p)
		}
	}
	return out
}

// Gateways returns the endpoint's default gateways, at most one per family.
func (e Endpoint) Gateways() []netip.Addr {
	var out []netip.Addr
	for _, a := range []netip.Addr{e.Gateway, e.Gateway6} {
		if a.IsValid() {
			out = append(out, a)
		}
	}
	return out
}

// Sandbox identifies a container's network namespace.
type Sandbox struct {
	ID   string // the container's, in full
	Path string
}

// Attachment is the result of Join.
type Attachment struct {
	Interface string // empty if the driver creates none
	MTU       int    // bytes
	// Decided holds the settings that the driver chose itself. It is nil for drivers that choose none.
	Decided *Decided
}

// Decided holds endpoint settings chosen by a driver, typically by its plugin. The gateway of such an endpoint is
// unknown until it has joined, so the first Join asks for none. To make the endpoint the default route, the caller
// joins again with these settings.
type Decided struct {
	Address, Address6 netip.Prefix // the requested addresses, if there were any
	MAC               net.HardwareAddr
	Gateway, Gateway6 netip.Addr // invalid if the network offers no default route
	DNS               DNS        // servers that know the network's names
	Routes            []Route
	NoGateway         bool // do not also connect the sandbox to the bridge that supplies a default route
}

// Driver creates networks and endpoints of one type. Every call carries the whole desired state and is idempotent.
type Driver interface {
	// Type returns the name that users pass to --driver.
	Type() string
	// Check validates a network without creating anything. It returns errdefs.ErrInvalidArgument naming the bad option
	// and its value. It ignores unknown options.
	Check(Network) error
	// Ensure creates or repairs what the network needs on this host.
	Ensure(ctx context.Context, n Network) error
	// Remove undoes Ensure. It succeeds if the network is already gone.
	Remove(ctx context.Context, n Network) error
	// Join creates or repairs the endpoint in the sandbox. It needs no earlier Ensure. On error it leaves nothing of
	// the endpoint behind.
	Join(ctx context.Context, n Network, e Endpoint, s Sandbox) (Attachment, error)
	// Leave removes the endpoint. It succeeds if the endpoint or its sandbox is already gone.
	Leave(ctx context.Context, n Network, e Endpoint) error
}

// Peer is one address of an endpoint of the same network on another host.
type Peer struct {
	Address netip.Addr
	MAC     net.HardwareAddr
	VTEP    netip.Addr // the other host's VXLAN tunnel endpoint: its DataPath.Addr

	EncryptedVTEP netip.Addr // that host's address inside WireGuard; replaces VTEP if DataPath.Namespace is set
}

// PeerSetter is implemented by drivers whose networks span hosts.
type PeerSetter interface {
	// SetPeers replaces a network's remote endpoints. It changes nothing in the kernel while the network is absent from
	// this host.
	SetPeers(ctx context.Context, id NetworkID, peers []Peer) error
}

// Isolation limits which endpoints of a network exchange frames. All of them still reach the gateway. The zero value limits nothing.
type Isolation struct {
	// Allows reports whether the endpoints of two groups may exchange frames. It must be symmetric.
	Allows func(a, b string) bool
	// Local lists this host's endpoints. A restarted daemon thus knows them all before the first has joined again.
	Local  []Member
	Remote []Member
}

// Member is an endpoint as Isolation needs it.
type Member struct {
	ID    EndpointID
	MAC   net.HardwareAddr
	Group string
}

// ErrNoRoomForIPv6 means that the path between the hosts leaves a network less than the MTU that IPv6 needs.
var ErrNoRoomForIPv6 = errors.New("the MTU is too small for IPv6")

// Sizer is implemented by drivers that know their endpoints' MTU.
type Sizer interface {
	// MTU returns the current MTU of the network's endpoints.
	MTU(n Network) (int, error)
}

// MACFixer is implemented by drivers on whose networks an endpoint's MAC may be predetermined.
type MACFixer interface {
	// FixedMAC returns the MAC that all endpoints of the network have, or nil if each has its own.
	FixedMAC(n Network) (net.HardwareAddr, error)
}

// DataPath is this host's end of the tunnels between hosts. The zero value means that the host has none yet.
type DataPath struct {
	Addr netip.Addr
	Port uint16 // UDP
	MTU  int    // bytes, of the interface that holds Addr

	// Namespace, if set, is the path of the network namespace that the packets leave from, in place of the host's. Its
	// only link to other hosts is a WireGuard device. Addr is unspecified then, because its routes choose the source.
	Namespace string
}
