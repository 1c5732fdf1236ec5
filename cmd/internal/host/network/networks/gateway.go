package networks

import (
	"context"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
)

// GatewayBridge returns the bridge through which containers on overlays reach the outside, and creates its record on
// first use. If v6 is set, the bridge gets an IPv6 subnet too. all lists the existing networks.
func (l *Local) GatewayBridge(ctx context.Context, all []*catalog.Network, v6 bool) (*catalog.Network, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	var n *catalog.Network
	for _, o := range l.catalog.Local() {
		if o.Name == l.gatewayName {
			n = o
		}
	}
	if n != nil && l.hasLostSubnet(n) {
		moved := *n // a copy: records are immutable
		moved.Subnets = nil
		if err := l.subnets.choose(&moved, all, l.subnets.localBlocks(), l.subnets.localULA()); err != nil {
			return nil, err
		}
		if err := l.catalog.Keep(&moved); err != nil {
			return nil, err
		}
		n = &moved
	}
	if n != nil && (!v6 || n.Has(true)) {
		return n, nil
	}

	if n != nil {
		wider := *n // a copy: records are immutable
		wider.Subnets, wider.EnableIPv6 = slices.Clone(n.Subnets), true
		if err := l.subnets.choose(&wider, all, l.subnets.localBlocks(), l.subnets.localULA()); err != nil {
			return nil, err
		}
		return &wider, l.catalog.Keep(&wider)
	}

	n = l.newGateway()
	n.EnableIPv6 = v6
	if err := catalog.CheckName(all, n.Name); err != nil {
		return nil, err
	}

	if err := l.subnets.choose(n, all, l.subnets.localBlocks(), l.subnets.localULA()); err != nil {
		return nil, err
	}
	if err := l.catalog.Keep(n); err != nil {
		return nil, err
	}

	l.events.Publish(n, events.ActionCreate)
	return n, nil
}

// hasLostSubnet reports whether the gateway bridge is unused, and another link has its subnet. An unused gateway bridge has no link, so
// Docker takes its subnet for free. l.mu must be held.
func (l *Local) hasLostSubnet(n *catalog.Network) bool {
	if l.attachments.hasEndpoints(n.ID) || len(l.containers.EndpointsOn(n.ID)) > 0 {
		return false
	}
	return errdefs.IsPermissionDenied(l.routes.checkHostLAN(n))
}

// newGateway returns the gateway bridge's record: no traffic between its containers, masquerading to the outside.
func (l *Local) newGateway() *catalog.Network {
	return &catalog.Network{
		ID:      state.NewID(),
		Name:    l.gatewayName,
		Created: time.Now().UTC(),
		Scope:   catalog.ScopeLocal,
		Driver:  netdriver.TypeBridge,
		Options: map[string]string{
			bridge.OptionICC:        "false",
			bridge.OptionMasquerade: "true",
			bridge.OptionName:       l.gatewayName,
		},
	}
}
