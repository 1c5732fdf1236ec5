package endpoints

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/network/ports"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/runtime/container"
)

// endpointPlan is the desired state of one endpoint.
type endpointPlan struct {
	network    *catalog.Network
	key        string // of Spec.Networks; empty: the gateway bridge, or a replica's edge network
	set        *network.EndpointSettings
	iface      string
	gateway    bool // it provides the IPv4 default route
	gateway6   bool // the same for IPv6
	publishes  bool // it gets the container's ports
	ports      []portmap.Request
	portFamily netdriver.Family // set on both if the endpoint that publishes leaves IPv6 to another
	noIPv6     bool             // the container has switched IPv6 off
	outbound6  bool             // see state.Endpoint.OutboundIPv6
	byPlugin   bool             // a libnetwork plugin chooses its gateway
	have       *state.Endpoint  // the existing endpoint, or nil
	carrier    string           // see state.Endpoint.Carrier
	isCarrier  bool             // its interface carries the packets of the hidden gateway endpoint
}

// isFulfilledBy reports whether an existing endpoint is the planned one.
func (p *endpointPlan) isFulfilledBy(ep state.Endpoint) bool {
	return ep.NetworkID == p.network.ID && ep.IsImplicit() == (p.key == "") && ep.Carrier == p.carrier
}

// gatewayUnknown reports whether the driver must create the endpoint before its gateway is known.
func (p *endpointPlan) gatewayUnknown() bool { return p.byPlugin && p.have == nil }

// awaitsCNI reports whether CNI plugins have yet to create the endpoint. Until then it is unknown whether the endpoint
// depends on the default routes.
func (p *endpointPlan) awaitsCNI() bool { return p.network.CNI() && p.have == nil }

// plan returns the endpoints that a container should have, in order, and which of them get the default routes and the ports.
// have are its existing endpoints, whose interfaces keep their names.
func (e *Endpoints) plan(ctx context.Context, spec *container.Spec, have []state.Endpoint) ([]endpointPlan, error) {
	var all []*catalog.Network
	err := e.cfg.Catalog.Look(ctx, func(known []*catalog.Network) error {
		for _, key := range spec.NetworkOrder {
			if _, err := catalog.PickFor(known, spec, key); err != nil {
				return err
			}
		}
		all = known
		return nil
	})
	if err != nil {
		return nil, err
	}

	out, err := e.requested(ctx, spec, all, have)
	if err != nil {
		return nil, err
	}

	wantsIPv6 := slices.ContainsFunc(out, func(p endpointPlan) bool { return p.hasOutsideIPv6() })
	needsOutboundIPv6 := !wantsIPv6 && e.cfg.Networks.Routes.IPv6Only()

	if carrier := chooseCarrier(out, have, needsOutboundIPv6); carrier >= 0 || needsGatewayBridge(out) {
		gw, err := e.cfg.Networks.Local.GatewayBridge(ctx, all, wantsIPv6)
		if err != nil {
			return nil, err
		}

		gateway := endpointPlan{network: gw, noIPv6: disablesIPv6(spec, nil)}
		if carrier >= 0 {
			gateway = planHidden(gw, &out[carrier])
		}
		out = append(out, gateway)
	}

	if !wantsIPv6 {
		if err := e.addOutboundIPv6(out, all, needsOutboundIPv6); err != nil {
			return nil, err
		}
	}

	out = append(out, planEdge(spec, all)...)

	published, err := ports.Requests(spec)
	if err != nil {
		return nil, err
	}

	assignGateways(out, published)
	routeThroughCarrier(out)
	return out, nameInterfaces(out, have)
}

// hasOutsideIPv6 reports whether the user has given the endpoint's network IPv6, and access to the outside.
func (p *endpointPlan) hasOutsideIPv6() bool {
	return !p.network.Internal && p.network.Has(true) && !p.network.OutboundIPv6
}

// addOutboundIPv6 gives a container on IPv4 networks outbound IPv6 if that is needed, because the host has only IPv6.
func (e *Endpoints) addOutboundIPv6(plans []endpointPlan, all []*catalog.Network, needed bool) error {
	for i := range plans {
		p := &plans[i]
		if !needed { // the host may have lacked IPv4 only for a while
			p.noIPv6 = p.noIPv6 || p.network.OutboundIPv6
			continue
		}

		n, err := e.cfg.Networks.Local.WithOutboundIPv6(p.network, all)
		if err != nil {
			return err
		}
		isGateway := p.key == "" // the gateway bridge may already have IPv6 for other containers
		p.network = n
		p.outbound6 = n.OutboundIPv6 || isGateway
	}
	return nil
}

// requested returns a plan for each of the spec's networks.
func (e *Endpoints) requested(
	ctx context.Context, spec *container.Spec, all []*catalog.Network, have []state.Endpoint,
) ([]endpointPlan, error) {
	var out []endpointPlan
	for _, key := range spec.NetworkOrder {
		n, err := catalog.PickFor(all, spec, key)
		if err != nil {
			return nil, err
		}
		if n, err = e.cfg.Networks.PerHost.Instance(ctx, n); err != nil {
			return nil, err
		}

		if n.Ingress {
			return nil, apierror.Forbidden("Could not attach to network %[1]s: rpc error: "+
				"code = PermissionDenied desc = network %[1]s not manually attachable", n.Name)
		}
		if err := checkEdge(spec, n); err != nil {
			return nil, err
		}
		if n.Driver == netdriver.TypeHost || n.Driver == netdriver.TypeNull {
			return nil, apierror.Invalid("container cannot be connected to %s network together with others", n.Name)
		}

		byPlugin := e.cfg.Networks.Drivers.IsPlugin(n.Driver)
		p := endpointPlan{network: n, key: key, set: spec.Networks[key], byPlugin: byPlugin}
		for i := range have {
			if have[i].NetworkID == n.ID && !have[i].IsImplicit() {
				p.have = &have[i]
			}
		}

		if p.have == nil {
			if err := e.cfg.Admit(ctx, n, spec.Name); err != nil {
				return nil, err
			}
			if err := e.cfg.Outside.Admit(ctx, n.Name, n.Driver); err != nil {
				return nil, err
			}
		}

		p.noIPv6 = !p.byPlugin && !n.CNI() && disablesIPv6(spec, p.set)
		if p.noIPv6 && n.DisableIPv4 {
			return nil, apierror.Invalid("network %s has only IPv6, which the container disables: leave out the sysctl disable_ipv6", n.Name)
		}
		out = append(out, p)
	}
	return out, checkOverlap(out)
}

// checkOverlap refuses a new endpoint whose subnet overlaps that of another, since the container would reach only one of the networks.
// An overlay may have been created on a host that did not know this host's bridges.
func checkOverlap(plans []endpointPlan) error {
	for i, a := range plans {
		for _, b := range plans[:i] {
			if a.have != nil && b.have != nil || a.network.Global() == b.network.Global() {
				continue
			}
			for _, s := range a.network.Subnets {
				if slices.ContainsFunc(b.network.Subnets, func(other netdriver.Subnet) bool { return other.Overlaps(s.Prefix) }) {
					return apierror.Conflict("a container cannot be on both %s and %s, because their subnets overlap in %s: "+
						"create one of them again with another --subnet", b.network.Name, a.network.Name, s.Prefix)
				}
			}
		}
	}
	return nil
}

// disablesIPv6 reports whether an endpoint's sysctls, or else its container's, switch IPv6 off. set may be nil.
func disablesIPv6(spec *container.Spec, set *network.EndpointSettings) bool {
	if set != nil {
		keys, values, _ := networks.ParseSysctls(set.DriverOpts[networks.OptionSysctls]) // validated with the request
		if i := slices.Index(keys, "net.ipv6.conf.IFNAME.disable_ipv6"); i >= 0 {
			return values[i] == "1"
		}
	}
	return spec.HostConfig.Sysctls["net.ipv6.conf.all.disable_ipv6"] == "1"
}

// assignGateways chooses the endpoints that get the default routes and the published ports. The ports go to the IPv4
// gateway endpoint, or else to the IPv6 one. If these are on two different bridges, each publishes for its own family,
// so that replies leave by the interface that requests came in on.
func assignGateways(plans []endpointPlan, published []portmap.Request) {
	via, via6 := gatewayOf(plans, false), gatewayOf(plans, true)
	if via >= 0 {
		plans[defaultOf(plans, via, false, len(published) > 0)].gateway = true
	}
	if via6 >= 0 {
		plans[defaultOf(plans, via6, true, len(published) > 0)].gateway6 = true
	}

	publisher := via
	if publisher < 0 {
		publisher = via6
	}
	if publisher >= 0 {
		plans[publisher].publishes, plans[publisher].ports = true, published
	}
	if len(published) == 0 || via < 0 || via6 < 0 || via == via6 {
		return
	}

	n, n6 := plans[via].network, plans[via6].network
	if n.Driver == netdriver.TypeBridge && n6.Driver == netdriver.TypeBridge && n.GatewayMode(false) != firewall.Routed {
		plans[via].portFamily, plans[via6].portFamily = netdriver.IPv4, netdriver.IPv6
	}
}

// sharePorts copies the ports of the endpoint for IPv4 clients to the one for IPv6 clients. It returns the latter's index, or -1.
func sharePorts(endpoints []state.Endpoint) int {
	from := slices.IndexFunc(endpoints, func(ep state.Endpoint) bool { return ep.PortFamily == netdriver.IPv4 })
	to := slices.IndexFunc(endpoints, func(ep state.Endpoint) bool { return ep.PortFamily == netdriver.IPv6 })
	if to >= 0 {
		endpoints[to].Ports = endpoints[from].Ports
	}
	return to
}

// blocksLinks reports whether the endpoint is on a default bridge with inter-container communication disabled.
func (p *endpointPlan) blocksLinks() bool {
	return p.network.Predefined() && p.network.Options[bridge.OptionICC] == "false"
}

// hasGateway reports whether the endpoint can provide a default route.
func (p *endpointPlan) hasGateway() bool {
	if p.byPlugin {
		return !p.network.Internal && p.have != nil && (p.have.Gateway.IsValid() || p.have.Gateway6.IsValid())
	}
	switch p.network.Driver {
	case netdriver.TypeBridge, netdriver.TypeMacvlan, netdriver.TypeIPvlan:
		return !p.network.Internal
	case netdriver.TypeCNI: // possibly: the plugins report it when the endpoint is created
		return true
	}
	return false
}

// routes reports whether the endpoint can provide the default route of a family.
func (p *endpointPlan) routes(v6 bool) bool {
	switch {
	case !p.hasGateway(), v6 && p.noIPv6:
		return false
	case p.network.CNI():
		return !v6 || p.have == nil || p.have.Address6.IsValid()
	case !p.byPlugin:
		return p.network.Has(v6)
	case v6:
		return p.have.Gateway6.IsValid()
	}
	return p.have.Gateway.IsValid()
}

// hasCNIPorts reports whether CNI plugins publish ports for the endpoint. Such ports cannot move.
func (p *endpointPlan) hasCNIPorts() bool {
	return p.network.CNI() && p.have != nil && len(p.have.Ports) > 0
}

// needsGatewayBridge reports whether the container may reach the outside but none of its networks has a gateway.
// It is false on internal networks alone, and while a plugin's gateway is unknown.
func needsGatewayBridge(plans []endpointPlan) bool {
	outside := false
	for i := range plans {
		p := &plans[i]
		if p.gatewayUnknown() || p.hasGateway() || p.have != nil && p.have.NoGateway {
			return false
		}
		outside = outside || !plans[i].network.Internal
	}
	return outside
}

// gatewayOf returns the index of the endpoint that is a family's gateway, or -1. As in docker, priority comes before the name.
func gatewayOf(plans []endpointPlan, v6 bool) int {
	return bestGateway(plans, func(p *endpointPlan) bool { return p.routes(v6) })
}

// defaultOf returns the index of the endpoint that gets a family's default route. That is via, unless an endpoint of at
// least the same priority depends on the route; see hasOnlyHostAddress. Published ports stay on via. libnetwork's
// protocol gives a plugin both route and ports or neither, so with ports the route never moves to or from a plugin.
func defaultOf(plans []endpointPlan, via int, v6, withPorts bool) int {
	dependent := bestGateway(plans, func(p *endpointPlan) bool {
		routeTiedToPorts := withPorts && (p.byPlugin || plans[via].byPlugin)
		return !routeTiedToPorts && p.routes(v6) && p.hasOnlyHostAddress(v6) && priority(p) >= priority(&plans[via])
	})
	if dependent < 0 {
		return via
	}
	return dependent
}

// bestGateway returns the index of the best gateway among the endpoints that fit, or -1.
func bestGateway(plans []endpointPlan, fits func(*endpointPlan) bool) int {
	best := -1
	for i := range plans {
		if fits(&plans[i]) && (best < 0 || isBetterGateway(&plans[i], &plans[best])) {
			best = i
		}
	}
	return best
}

func isBetterGateway(a, b *endpointPlan) bool {
	switch {
	case a.isHidden() != b.isHidden(): // a hidden endpoint is planned only if its carrier is the best gateway
		return a.isHidden()
	case a.hasCNIPorts() != b.hasCNIPorts():
		return a.hasCNIPorts()
	case priority(a) != priority(b):
		return priority(a) > priority(b)
	case a.network.CNI() != b.network.CNI(): // prefer a network that is known to have a gateway
		return b.network.CNI()
	case a.isLastChoice() != b.isLastChoice():
		return b.isLastChoice()
	}
	return a.network.Name < b.network.Name
}

// hasOnlyHostAddress reports whether the endpoint has a /32 or /128 address and a gateway, as with Calico. Such an
// endpoint reaches even its own network through the gateway.
func (p *endpointPlan) hasOnlyHostAddress(v6 bool) bool {
	if p.have == nil {
		return false
	}
	own, gateway := p.have.Family(v6)
	return own.IsSingleIP() && gateway.IsValid()
}

// isLastChoice reports whether the endpoint looks like one from Calico's libnetwork plugin. Other gateways are
// preferred, because the plugin forwards no ports and the endpoint already has a route to its subnet.
func (p *endpointPlan) isLastChoice() bool {
	return p.byPlugin && p.hasOnlyHostAddress(false) &&
		slices.ContainsFunc(p.have.Routes, func(r netdriver.Route) bool { return r.To.Overlaps(p.have.Address) })
}

func priority(p *endpointPlan) int {
	if p.set == nil {
		return 0
	}
	return p.set.GwPriority
}

// nameInterfaces names each endpoint's interface: its current name, the requested one, or the lowest unused ethN.
func nameInterfaces(plans []endpointPlan, have []state.Endpoint) error {
	used := map[string]string{} // interface -> network
	for _, ep := range have {   // including endpoints about to be removed, which happens last
		used[ep.Interface] = ep.NetworkName
	}

	for i := range plans {
		p := &plans[i]
		for _, ep := range have {
			if p.isFulfilledBy(ep) {
				p.iface = ep.Interface
			}
		}
		if p.iface != "" || p.set == nil || p.set.DriverOpts[optionIfname] == "" {
			continue
		}
		p.iface = p.set.DriverOpts[optionIfname]
		if other, taken := used[p.iface]; taken {
			return apierror.Conflict("error renaming interface: file exists: the name %s of network %s is in use on network %s: "+
				"give another %s", p.iface, p.network.Name, other, optionIfname)
		}
		used[p.iface] = p.network.Name
	}

	for i := range plans {
		p := &plans[i]
		prefix := cmp.Or(p.network.Options[bridge.OptionPrefix], "eth")
		for next := 0; p.iface == "" && !p.isHidden(); next++ {
			if name := fmt.Sprintf("%s%d", prefix, next); used[name] == "" {
				p.iface = name
				used[name] = p.network.Name
			}
		}
	}
	return nil
}
