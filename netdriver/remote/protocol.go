package remote

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/netdriver"
)

// This file holds the JSON messages of docker's network plugin protocol, and validates the plugins' responses. A
// sandbox is a container's network namespace.

// Docker's keys in the free-form options.
const (
	keyGeneric  = "com.docker.network.generic"
	keyIPv4     = "com.docker.network.enable_ipv4"
	keyIPv6     = "com.docker.network.enable_ipv6"
	keyInternal = "com.docker.network.internal"
	keyExposed  = "com.docker.network.endpoint.exposedports"
	keyPorts    = "com.docker.network.portmap"
)

// Scopes a plugin may have.
const (
	scopeLocal  = "local"
	scopeGlobal = "global"
)

// Capabilities is a network driver's response to GetCapabilities.
type Capabilities struct {
	Scope             string // whether its networks are per host (local) or cluster-wide (global)
	ConnectivityScope string // global if it connects hosts; defaults to Scope
	GwAllocChecker    bool   // it implements GwAllocCheck
}

// check fills in the default ConnectivityScope and validates both scopes.
func (c *Capabilities) check(name string) error {
	if c.ConnectivityScope == "" {
		c.ConnectivityScope = c.Scope
	}
	for _, s := range []string{c.Scope, c.ConnectivityScope} {
		if s != scopeLocal && s != scopeGlobal {
			return fmt.Errorf("plugin %s: invalid capability: expecting 'local' or 'global', got %q", name, printable(s))
		}
	}
	return nil
}

// poolData describes a subnet to a network driver.
type poolData struct {
	AddressSpace string
	Pool         string
	Gateway      string            `json:",omitempty"`
	AuxAddresses map[string]string `json:",omitempty"`
}

type createNetwork struct {
	NetworkID          string
	Options            map[string]any
	IPv4Data, IPv6Data []poolData
}

type allocateNetwork struct {
	NetworkID          string
	Options            map[string]string
	IPv4Data, IPv6Data []poolData
}

// networkRef and endpointRef identify the subject of a call.
type networkRef struct{ NetworkID string }

type endpointRef struct{ NetworkID, EndpointID string }

type endpointInterface struct{ Address, AddressIPv6, MacAddress string }

type createEndpoint struct {
	endpointRef
	Interface endpointInterface
	Options   map[string]any
}

type join struct {
	endpointRef
	SandboxKey string
	Options    map[string]any
}

// external is the request of ProgramExternalConnectivity.
type external struct {
	endpointRef
	Options map[string]any
}

// The types of a static route in a response to Join.
const (
	routeViaNextHop = 0
	routeOnLink     = 1
)

// joined is a plugin's answer to Join.
type joined struct {
	InterfaceName struct{ SrcName, DstName, DstPrefix string }
	Gateway       string
	GatewayIPv6   string
	StaticRoutes  []struct {
		Destination string
		RouteType   int // routeViaNextHop or routeOnLink
		NextHop     string
	}
	DisableGatewayService bool
}

// discovery is the request of DiscoverNew and DiscoverDelete.
type discovery struct {
	DiscoveryType int
	DiscoveryData struct {
		Address string
		Self    bool `json:"self"`
	}
}

// nodeDiscovery is the DiscoveryType for a host that joins or leaves the cluster.
const nodeDiscovery = 1

// space returns a subnet's address space. Subnets of the built-in allocator get docker's default names.
func space(s netdriver.Subnet, global bool) string {
	switch {
	case s.Space != "":
		return s.Space
	case global:
		return "GlobalDefault"
	}
	return "LocalDefault"
}

// pools divides a network's subnets by family.
func pools(n netdriver.Network, global bool) (v4, v6 []poolData) {
	v4, v6 = []poolData{}, []poolData{}
	for _, s := range n.Subnets {
		d := poolData{AddressSpace: space(s, global), Pool: s.Prefix.String()}
		if s.PluginGateway.IsValid() { // passed on as the IPAM plugin returned it, since it may be only a marker
			d.Gateway = s.PluginGateway.String()
		} else if s.Gateway.IsValid() {
			d.Gateway = netip.PrefixFrom(s.Gateway, s.Prefix.Bits()).String()
		}

		for name, a := range s.Aux {
			if d.AuxAddresses == nil {
				d.AuxAddresses = map[string]string{}
			}
			d.AuxAddresses[name] = netip.PrefixFrom(a, s.Prefix.Bits()).String()
		}

		if s.Prefix.Addr().Is6() {
			v6 = append(v6, d)
		} else {
			v4 = append(v4, d)
		}
	}
	return v4, v6
}

// networkOptions returns the options for CreateNetwork and GwAllocCheck.
func networkOptions(n netdriver.Network, v4, v6 bool) map[string]any {
	generic := n.Options
	if generic == nil {
		generic = map[string]string{}
	}
	o := map[string]any{keyGeneric: generic, keyIPv6: v6}
	if !v4 { // only when needed: docker added the key in version 28, and Calico rejects unknown keys
		o[keyIPv4] = false
	}
	if n.Internal {
		o[keyInternal] = true
	}
	return o
}

// portMapping and port use docker's encoding, in which Proto is the IP protocol number.
type portMapping struct {
	Proto       int
	IP          string
	Port        int
	HostIP      string
	HostPort    int
	HostPortEnd int
}

type port struct{ Proto, Port int }

// endpointOptions returns the user's endpoint options and the published ports.
func endpointOptions(e netdriver.Endpoint) map[string]any {
	numbers := map[string]int{"tcp": 6, "udp": 17, "sctp": 132} // IANA
	ports, exposed := []portMapping{}, []port{}
	for _, p := range e.Ports {
		m := portMapping{Proto: numbers[p.Proto], Port: int(p.ContainerPort), HostPort: int(p.HostPort), HostPortEnd: int(p.HostPort)}
		if p.HostIP.IsValid() {
			m.HostIP = p.HostIP.String()
		}
		ports = append(ports, m)
		exposed = append(exposed, port{m.Proto, m.Port})
	}

	o := map[string]any{keyPorts: ports, keyExposed: exposed}
	for k, v := range e.Options {
		o[k] = v
	}
	return o
}

// choices holds the endpoint settings chosen by a plugin.
type choices struct {
	address, address6 netip.Prefix
	mac               net.HardwareAddr
	link              string // the interface's name on the host; "" for none
	name, prefix      string // its name in the sandbox, or the prefix for that name; either may be empty
	gateway, gateway6 netip.Addr
	routes            []netdriver.Route
	noGateway         bool // do not connect the sandbox to the gateway bridge for a default route
}

// parseInterface validates and stores the response to CreateEndpoint. A plugin may set only the fields left empty.
func (d *choices) parseInterface(given, answer endpointInterface) (err error) {
	for what, pair := range map[string][2]string{
		"address":      {given.Address, answer.Address},
		"IPv6 address": {given.AddressIPv6, answer.AddressIPv6},
		"MAC address":  {given.MacAddress, answer.MacAddress},
	} {
		if pair[0] != "" && pair[1] != "" {
			return fmt.Errorf("it modified the interface's %s: it was given %s and answered %q", what, pair[0], printable(pair[1]))
		}
	}

	if answer.Address != "" {
		if d.address, err = netip.ParsePrefix(answer.Address); err != nil || !d.address.Addr().Is4() {
			return fmt.Errorf("its address %q is not an IPv4 address with a prefix length", printable(answer.Address))
		}
	}

	if answer.AddressIPv6 != "" {
		if d.address6, err = netip.ParsePrefix(answer.AddressIPv6); err != nil || !d.address6.Addr().Is6() || d.address6.Addr().Is4In6() {
			return fmt.Errorf("its address %q is not an IPv6 address with a prefix length", printable(answer.AddressIPv6))
		}
	}

	if answer.MacAddress != "" {
		const macLen, multicastBit = 6, 0x01
		if d.mac, err = net.ParseMAC(answer.MacAddress); err != nil || len(d.mac) != macLen || d.mac[0]&multicastBit != 0 {
			return fmt.Errorf("its MAC address %q is not a unicast Ethernet address", printable(answer.MacAddress))
		}
	}
	return nil
}

// maxRoutes limits the static routes of one endpoint.
const maxRoutes = 1024

// parseJoin validates and stores the response to Join. hasIPv6 says whether the endpoint has an IPv6 address.
func (d *choices) parseJoin(j joined, hasIPv6 bool) (err error) {
	d.link, d.name, d.prefix = j.InterfaceName.SrcName, j.InterfaceName.DstName, j.InterfaceName.DstPrefix
	for _, name := range []string{d.link, d.name, d.prefix} {
		if name != "" && !validLink(name) {
			return fmt.Errorf("it names an interface %q, which is not a valid name", printable(name))
		}
	}

	if d.gateway, err = gateway(j.Gateway, false); err != nil {
		return err
	}
	if d.gateway6, err = gateway(j.GatewayIPv6, true); err != nil {
		return err
	}
	if len(j.StaticRoutes) > maxRoutes {
		return fmt.Errorf("it wants %d routes, of at most %d", len(j.StaticRoutes), maxRoutes)
	}

	for _, r := range j.StaticRoutes {
		to, err := netip.ParsePrefix(r.Destination)
		if err != nil || to.Addr().Is4In6() {
			return fmt.Errorf("it wants a route to %q, which is not a prefix", printable(r.Destination))
		}

		out := netdriver.Route{To: to.Masked()}
		switch {
		case r.RouteType == routeViaNextHop:
			out.Via, err = netip.ParseAddr(r.NextHop)
			if err != nil || out.Via.Zone() != "" || out.Via.Is6() != to.Addr().Is6() {
				return fmt.Errorf("it wants a route to %s by %q, which is not an address of that family", to, printable(r.NextHop))
			}
		case r.RouteType != routeOnLink:
			return fmt.Errorf("it wants a route to %s of the type %d: there are 0 (by a next hop) and 1 (on the link)", to, r.RouteType)
		}

		d.routes = append(d.routes, out)
	}

	if !hasIPv6 {
		d.dropIPv6()
	}
	d.noGateway = j.DisableGatewayService || slices.ContainsFunc(d.routes, isDefaultRoute)
	return nil
}

func isDefaultRoute(r netdriver.Route) bool { return r.To.Bits() == 0 }

// dropIPv6 removes the IPv6 gateway and routes. Calico returns them even for IPv4-only endpoints.
func (d *choices) dropIPv6() {
	d.gateway6 = netip.Addr{}
	d.routes = slices.DeleteFunc(d.routes, func(r netdriver.Route) bool { return r.To.Addr().Is6() })
}

// routeSubnets adds routes to the network's subnets if the endpoint's address is a /32 or /128, as with Calico. The
// subnets then stay reachable when another network has the default route.
func (d *choices) routeSubnets(n netdriver.Network, e netdriver.Endpoint) {
	for _, s := range n.Subnets {
		own, via := e.Address, d.gateway
		if s.Prefix.Addr().Is6() {
			own, via = e.Address6, d.gateway6
		}
		routed := slices.ContainsFunc(d.routes, func(r netdriver.Route) bool { return r.To == s.Prefix })
		if own.IsSingleIP() && via.IsValid() && s.Prefix.Bits() > 0 && !routed {
			d.routes = append(d.routes, netdriver.Route{To: s.Prefix, Via: via})
		}
	}
}

// promoteDefaults turns static default routes into gateways. A static route would replace another network's default
// route regardless of priority, and its removal would leave the sandbox without a default route.
func (d *choices) promoteDefaults() {
	d.routes = slices.DeleteFunc(d.routes, func(r netdriver.Route) bool {
		switch {
		case !isDefaultRoute(r) || !r.Via.IsValid(): // a route without a next hop has no gateway to offer
			return false
		case r.Via.Is6():
			d.gateway6 = cmp.Or(d.gateway6, r.Via)
		default:
			d.gateway = cmp.Or(d.gateway, r.Via)
		}
		return true
	})
}

func gateway(s string, v6 bool) (netip.Addr, error) {
	if s == "" {
		return netip.Addr{}, nil
	}
	a, err := netip.ParseAddr(s)
	if err != nil || a.Is6() != v6 || a.Zone() != "" || a.IsUnspecified() {
		return a, fmt.Errorf("its gateway %q is not an address of its family", printable(s))
	}
	return a, nil
}

// maxLink is the maximum length of an interface name (IFNAMSIZ without the terminating zero).
const maxLink = 15

func validLink(s string) bool {
	return len(s) <= maxLink && s != "." && s != ".." && s != "lo" && printable(s) == s && !strings.ContainsAny(s, "/: %")
}

// missingMethod reports whether the plugin does not implement the method called.
func missingMethod(err error) bool { return errors.Is(err, errNoMethod) }

// invalidAnswer returns the error for a response that fails validation.
func invalidAnswer(name, kind, method string, err error) error {
	return fmt.Errorf("plugin %s answers %s.%s with an invalid value: %w", name, kind, method, err)
}
