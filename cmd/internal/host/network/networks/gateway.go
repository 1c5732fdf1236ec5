package networks

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
)

// GatewayBridge returns the bridge through which containers on overlays reach the outside, and creates it on first use.
// It gets an IPv6 subnet when the first container needs one.
func (ns *Networks) GatewayBridge(ctx context.Context, all []*catalog.Network, v6 bool) (*catalog.Network, error) {
	ns.mu.Lock()
	defer ns.mu.Unlock()

	var n *catalog.Network
	for _, o := range ns.cfg.Catalog.Local() {
		if o.Name == ns.cfg.Defaults.GatewayBridge {
			n = o
		}
	}
	if n != nil && (!v6 || n.Has(true)) {
		return n, nil
	}

	if n != nil {
		wider := *n // a copy: records are immutable
		wider.Subnets, wider.EnableIPv6 = slices.Clone(n.Subnets), true
		if err := ns.chooseSubnets(&wider, all, ns.localBlocks(), ns.localULA()); err != nil {
			return nil, err
		}
		return &wider, ns.cfg.Catalog.Keep(&wider)
	}

	n = ns.newGateway()
	n.EnableIPv6 = v6
	if err := catalog.CheckName(all, n.Name); err != nil {
		return nil, err
	}

	if err := ns.chooseSubnets(n, all, ns.localBlocks(), ns.localULA()); err != nil {
		return nil, err
	}
	if err := ns.cfg.Catalog.Keep(n); err != nil {
		return nil, err
	}

	ns.Event(n, events.ActionCreate)
	return n, nil
}

// newGateway returns the gateway bridge's record: no traffic between its containers, masquerading to the outside.
func (ns *Networks) newGateway() *catalog.Network {
	return &catalog.Network{
		ID:      state.NewID(),
		Name:    ns.cfg.Defaults.GatewayBridge,
		Created: time.Now().UTC(),
		Scope:   catalog.ScopeLocal,
		Driver:  netdriver.TypeBridge,
		Options: map[string]string{bridge.OptionICC: "false", bridge.OptionMasquerade: "true", bridge.OptionName: ns.cfg.Defaults.GatewayBridge},
	}
}
