package networks

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

// A hidden endpoint is an endpoint on the gateway bridge whose interface is not in the container, but in the namespace of
// one of the container's overlays, the carrier. The host's NAT and ports treat it like any other endpoint.

// HiddenGateways joins hidden endpoints to the containers' interfaces on overlays.
type HiddenGateways interface {
	GatewaySandbox(carrier netdriver.NetworkID) (netdriver.Sandbox, error)
	SetGateway(carrier netdriver.NetworkID, container netdriver.Sandbox, gateway netdriver.Endpoint) error
	RemoveGateway(carrier netdriver.NetworkID, gateway netdriver.EndpointID) error
	DeleteGateway(carrier netdriver.NetworkID, gateway netdriver.Endpoint) error
	Received(carrier netdriver.NetworkID, container netdriver.Sandbox) (nl.Traffic, error)
}

// joinHidden creates or repairs a hidden endpoint. The container must be on the carrier already.
func (as *Attachments) joinHidden(
	ctx context.Context, n *catalog.Network, ep *state.Endpoint, container netdriver.Sandbox, unchanged bool,
) error {
	carrier := netdriver.NetworkID(ep.Carrier)
	sb, err := as.overlay.GatewaySandbox(carrier)
	if err != nil {
		return err
	}

	e := ep.ForDriver()
	e.Unchanged = unchanged
	if err := as.builtinJoin(ctx, n, e, sb, false); err != nil {
		return err
	}

	e.Gateway, e.Gateway6 = ep.Gateway, ep.Gateway6
	return as.overlay.SetGateway(carrier, container, e)
}

// leaveHidden separates a hidden endpoint from its container.
func (as *Attachments) leaveHidden(ep state.Endpoint) {
	if err := as.overlay.RemoveGateway(netdriver.NetworkID(ep.Carrier), netdriver.EndpointID(ep.ID)); err != nil {
		as.log.Error("leave network", "network", ep.NetworkName, "endpoint", ep.ID, "err", err)
	}
}

// UnplugHidden deletes the interface of a hidden endpoint whose container has ended. Leave then has no deletion to wait for.
func (as *Attachments) UnplugHidden(ep state.Endpoint) error {
	return as.overlay.DeleteGateway(netdriver.NetworkID(ep.Carrier), ep.ForDriver())
}

// Received returns what a container has received on the interface that carries its hidden endpoint, and that interface's
// name. The name is empty if there is no such interface.
func (as *Attachments) Received(status state.Status) (iface string, received nl.Traffic) {
	_, carrier, exists := state.HiddenEndpoint(status.Endpoints)
	if !exists {
		return "", nl.Traffic{}
	}

	received, err := as.overlay.Received(netdriver.NetworkID(carrier.NetworkID), netdriver.Sandbox{Path: status.SandboxPath})
	if err != nil { // the container has just ended
		return "", nl.Traffic{}
	}
	return carrier.Interface, received
}

// endpointPruner is a driver that can remove all endpoints of a network except the ones in keep.
type endpointPruner interface {
	PruneEndpoints(n netdriver.Network, keep []netdriver.EndpointID) error
}

// sweepHidden removes the hidden endpoints that a crash during a start has left. They are not in the container's
// namespace, and so do not vanish with it. as.mu must be held.
func (as *Attachments) sweepHidden(all []*catalog.Network) {
	for _, n := range all {
		driver, canPrune := as.drivers.builtin[n.Driver].(endpointPruner)
		if n.Name != as.gatewayName || !canPrune {
			continue
		}

		var keep []netdriver.EndpointID
		for id := range as.attached[n.ID] {
			keep = append(keep, netdriver.EndpointID(id))
		}
		if err := driver.PruneEndpoints(n.ForDriver(), keep); err != nil {
			as.log.Error("remove endpoints that no container has", "network", n.Name, "err", err)
		}
	}
}
