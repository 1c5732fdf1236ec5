package endpoints

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
)

// An overlay has no way to the outside, so its containers get one more endpoint, on the gateway bridge. On a network with
// api.LabelOneInterface that endpoint is hidden. The interface of one of the container's overlays, the carrier, then has the
// default routes and receives the published ports, as a bridge's interface does under compose.

// chooseCarrier returns the index of the carrier, or -1 if the container gets no hidden endpoint. have are its existing
// endpoints. needsOutboundIPv6 means that the host has only IPv6, which the container must reach whatever its networks have.
func chooseCarrier(plans []endpointPlan, have []state.Endpoint, needsOutboundIPv6 bool) int {
	if !wantsHiddenGateway(plans, have) {
		return -1
	}

	// One endpoint serves both families. Docker too prefers a dual-stack network to one of higher priority.
	needsIPv6 := needsOutboundIPv6 || slices.ContainsFunc(plans, func(p endpointPlan) bool { return p.hasOutsideIPv6() && !p.noIPv6 })
	carrier := bestGateway(plans, func(p *endpointPlan) bool { return p.canCarry() && (p.carriesIPv6() || !needsIPv6) })
	if carrier < 0 || needsGatewayBridge(plans) {
		return carrier
	}

	// Another network has a gateway of its own. A plugin's always wins, because its endpoint may depend on the default route.
	hasPlugin := slices.ContainsFunc(plans, func(p endpointPlan) bool { return p.byPlugin || p.network.CNI() })
	rival := gatewayOf(plans, false)
	if hasPlugin || rival < 0 {
		return -1
	}
	onlyCarrierHasIPv6 := plans[carrier].carriesIPv6() && !plans[rival].routes(true)
	if onlyCarrierHasIPv6 || isBetterGateway(&plans[carrier], &plans[rival]) {
		return carrier
	}
	return -1
}

// wantsHiddenGateway reports whether one of the container's networks asks for one interface. A running container keeps its
// layout, because its connections and its program's settings depend on the interfaces that it has started with.
func wantsHiddenGateway(plans []endpointPlan, have []state.Endpoint) bool {
	for _, ep := range slices.Backward(have) { // after a crash during a change, the last one is the new one
		if ep.OnGateway() {
			return ep.Hidden()
		}
	}
	return slices.ContainsFunc(plans, func(p endpointPlan) bool { return p.network.HasOneInterface() })
}

// canCarry reports whether the endpoint's interface can take the place of the gateway endpoint's. That one always has IPv4.
func (p *endpointPlan) canCarry() bool {
	n := p.network
	lacksGateway := slices.ContainsFunc(n.Subnets, func(s netdriver.Subnet) bool { return !s.Gateway.IsValid() })
	return n.Driver == netdriver.TypeOverlay && !n.Internal && n.Has(false) && !lacksGateway
}

func (p *endpointPlan) carriesIPv6() bool { return p.network.Has(true) && !p.noIPv6 }

// planHidden returns the plan for the hidden endpoint on the gateway bridge, and marks its carrier.
func planHidden(gatewayBridge *catalog.Network, carrier *endpointPlan) endpointPlan {
	carrier.isCarrier = true
	return endpointPlan{network: gatewayBridge, carrier: carrier.network.ID, noIPv6: !carrier.carriesIPv6()}
}

// routeThroughCarrier gives the carrier the default routes of the hidden endpoint.
func routeThroughCarrier(plans []endpointPlan) {
	hidden := slices.IndexFunc(plans, func(p endpointPlan) bool { return p.isHidden() })
	carrier := slices.IndexFunc(plans, func(p endpointPlan) bool { return p.isCarrier })
	if hidden >= 0 {
		plans[carrier].gateway, plans[carrier].gateway6 = plans[hidden].gateway, plans[hidden].gateway6
	}
}

func (p *endpointPlan) isHidden() bool { return p.carrier != "" }

// hiddenInterface returns the name of a hidden endpoint's interface, which is in a namespace that many containers share.
func hiddenInterface(endpointID string) string { return "gw" + endpointID[:12] }
