package firewall

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"
)

// Bridge describes which traffic may enter and leave a bridge.
type Bridge struct {
	Interface  string
	Subnets    []netip.Prefix
	Masquerade bool // masquerade packets from Subnets that leave through another interface
	ICC        bool // endpoints may reach each other through the host's routing
	Internal   bool // nothing is forwarded to or from the bridge
	// Gateways are the host's addresses on the bridge. Containers on other bridges can reach them only if Shared is
	// set.
	Gateways []netip.Addr
	Shared   bool
	// Mode4 and Mode6 are the gateway modes per family. The default is NAT.
	Mode4, Mode6 Mode
	// Trusted lists the interfaces from which published ports are also reachable at the containers' own addresses.
	Trusted []string
	// Sources holds at most one SNAT address per family, used instead of the outgoing interface's address.
	Sources []netip.Addr
}

// Mode is docker's gateway mode, which determines how traffic passes between a bridge and the outside.
type Mode string

// The modes.
const (
	NAT         Mode = "nat"             // masqueraded, ports translated, containers' own addresses closed
	Unprotected Mode = "nat-unprotected" // the same with the containers' own addresses open
	Routed      Mode = "routed"          // nothing translated; published ports are open at the containers' own addresses
	Isolated    Mode = "isolated"        // the host itself has no address on the bridge
)

// mode returns the bridge's mode for a family.
func (b Bridge) mode(f fam) Mode {
	m := b.Mode6
	if f.AddrLen == 4 {
		m = b.Mode4
	}
	return cmp.Or(m, NAT)
}

// Port is a published port. An invalid or unspecified HostIP means all host addresses of Target's family. On a routed
// bridge nothing is translated, and HostPort may be 0.
type Port struct {
	Proto    string // tcp, udp or sctp
	HostIP   netip.Addr
	HostPort uint16
	Target   netip.AddrPort
	Bridge   string // Target's bridge; the port is inactive until that bridge is set
	// PrivateOnly closes HostPort, in both families, to other machines that have no private address.
	PrivateOnly bool
}

// spec is the desired state of the table. It is immutable once written: the setters edit a clone.
type spec struct {
	bridges  map[string]Bridge
	ports    map[string][]Port // by owner, which is an endpoint's ID
	guard    guard
	barred   []Tunnel // VXLAN traffic that is dropped although a host of the cluster sends it
	mesh     Mesh     // the ports that are published on every host
	quota    quota    // the limit on each source's share of the conntrack table
	transit  transit  // what the host does not forward
	metadata metadata // who may reach the cloud's metadata service

	hostNetworks   []HostNetwork // their devices are in bridges too
	matchesSockets bool          // the kernel takes rules that look at a packet's socket

	outsideBlocked bool // see SetOutsideBlocked
	obeysHost      bool // see ObeyHostFirewall
}

// guard restricts the VXLAN port to members, the addresses of the cluster's hosts. Port 0 disables it.
type guard struct {
	port    uint16
	members []netip.Addr
}

func (sp spec) clone() spec {
	next := sp
	next.bridges = maps.Clone(sp.bridges)
	next.ports = maps.Clone(sp.ports)
	if next.bridges == nil {
		next.bridges = map[string]Bridge{}
	}
	if next.ports == nil {
		next.ports = map[string][]Port{}
	}
	return next
}

func (sp spec) empty() bool {
	return len(sp.bridges) == 0 && sp.guard.port == 0 && !sp.transit.isDropped() && !sp.guardsMetadata()
}

func (sp spec) equal(o spec) bool {
	return maps.EqualFunc(sp.bridges, o.bridges, Bridge.equal) &&
		maps.EqualFunc(sp.ports, o.ports, slices.Equal[[]Port]) &&
		slices.Equal(sp.barred, o.barred) && sp.outsideBlocked == o.outsideBlocked &&
		slices.EqualFunc(sp.hostNetworks, o.hostNetworks, HostNetwork.equal) &&
		sp.transit.equal(o.transit) && sp.metadata.equal(o.metadata) &&
		sp.guard.port == o.guard.port && slices.Equal(sp.guard.members, o.guard.members) && sp.mesh.equal(o.mesh) && sp.quota.equal(o.quota)
}

func (b Bridge) equal(o Bridge) bool {
	return b.Interface == o.Interface && slices.Equal(b.Subnets, o.Subnets) &&
		b.Masquerade == o.Masquerade && b.ICC == o.ICC && b.Internal == o.Internal &&
		slices.Equal(b.Gateways, o.Gateways) && b.Shared == o.Shared && b.Mode4 == o.Mode4 && b.Mode6 == o.Mode6 &&
		slices.Equal(b.Trusted, o.Trusted) && slices.Equal(b.Sources, o.Sources)
}

// portKey is the lookup key of a published port. An invalid ip stands for all addresses of the family.
type portKey struct {
	proto uint8
	is4   bool
	ip    netip.Addr
	port  uint16
}

// protocols maps the publishable protocols to their IANA numbers.
var protocols = map[string]uint8{"tcp": 6, "udp": 17, "sctp": 132}

func (p Port) key() (portKey, error) {
	proto, ok := protocols[p.Proto]
	if !ok || !p.Target.IsValid() || p.Target.Port() == 0 {
		return portKey{}, fmt.Errorf("publish %s port %d to %s: %w", p.Proto, p.HostPort, p.Target,
			errdefs.ErrInvalidArgument)
	}
	k := portKey{proto: proto, is4: p.Target.Addr().Unmap().Is4(), port: p.HostPort}
	if p.HostIP.IsValid() && !p.HostIP.IsUnspecified() {
		k.ip = p.HostIP.Unmap().WithZone("")
	}
	return k, nil
}

// crossesFamilies reports whether p's host address and target are of different families, which NAT cannot serve.
func (p Port) crossesFamilies() bool {
	return p.HostIP.IsValid() && p.HostIP.Unmap().Is4() != p.Target.Addr().Unmap().Is4()
}

// checkPorts rejects ports that are malformed or already taken. One duplicate map key would make the kernel reject the
// whole table.
func (sp spec) checkPorts(owner string, ports []Port) error {
	held := map[portKey]string{}
	for o, ps := range sp.ports {
		if o == owner {
			continue
		}
		for _, p := range ps {
			if k, err := p.key(); err == nil && k.port != 0 {
				held[k] = o
			}
		}
	}

	for _, p := range ports {
		k, err := p.key()
		if err != nil {
			return err
		}
		if k.port == 0 {
			continue
		}
		if o, taken := held[k]; taken {
			return fmt.Errorf("publish %s port %d: held by %s: %w", p.Proto, p.HostPort, o, errdefs.ErrAlreadyExists)
		}
		held[k] = owner
	}
	return nil
}

// activePorts returns the ports whose bridge is set and that NAT can serve, ordered by owner.
func (sp spec) activePorts() []Port {
	var out []Port
	for _, owner := range slices.Sorted(maps.Keys(sp.ports)) {
		for _, p := range sp.ports[owner] {
			_, up := sp.bridges[p.Bridge]
			if (up || p.Bridge == "") && !p.crossesFamilies() {
				out = append(out, p)
			}
		}
	}
	return out
}

// sortedBridges returns the bridges ordered by interface name.
func (sp spec) sortedBridges() []Bridge {
	return slices.SortedFunc(maps.Values(sp.bridges), func(a, b Bridge) int { return cmp.Compare(a.Interface, b.Interface) })
}

// changedUDP returns the UDP ports that are in exactly one of the two lists.
func changedUDP(before, after []Port) []Port {
	var out []Port
	for _, p := range slices.Concat(before, after) {
		if p.Proto == "udp" && slices.Contains(before, p) != slices.Contains(after, p) {
			out = append(out, p)
		}
	}
	return out
}
