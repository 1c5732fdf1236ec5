package hostlink

import (
	"context"
	"reflect"
	"slices"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

// Most starts and exits of containers change only a route and an element of the firewall's maps. Set lists the host's links, addresses
// and routes, which takes time for every container. The code here goes by what was last written instead.

// written is the kernel's state after a successful change.
type written struct {
	device   int       // the index of the gateway device
	fixed    []Network // the spec's networks, as withoutHidden returns them
	networks []Network // those that the host is on
}

// withoutHidden returns the networks with only the endpoints that need the veth.
func withoutHidden(networks []Network) (out []Network) {
	for _, n := range networks {
		rest := Network{Network: n.Network}
		for _, e := range n.Endpoints {
			if len(n.directPeers(e)) > 0 {
				rest.Endpoints = append(rest.Endpoints, e)
			}
		}
		out = append(out, rest)
	}
	return out
}

// TryUpdate is a quick Set for networks that differ from the last ones only in endpoints with a hidden gateway endpoint. It repairs
// nothing, and the conflicts stay as they are. If it returns false, the caller must call Set.
func (h *Host) TryUpdate(ctx context.Context, networks []Network) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	last := h.written
	if last == nil || h.cfg.Firewall.IsHeld() || !reflect.DeepEqual(withoutHidden(networks), last.fixed) {
		return false
	}
	h.written = nil

	networks = slices.DeleteFunc(slices.Clone(networks), func(n Network) bool {
		return !slices.ContainsFunc(last.networks, func(joined Network) bool { return joined.ID == n.ID })
	})
	rules, gateways, hidden := plan(networks)
	if h.cfg.Firewall.SetHostNetworks(ctx, rules) != nil {
		return false
	}
	h.recordPeers(rules)

	err := nl.With(func(c *nl.Conn) error {
		return routeTable{conn: c, have: last.routes()}.set(last.device, hidden, gateways)
	})
	if err != nil {
		return false
	}
	h.written = &written{device: last.device, fixed: last.fixed, networks: networks}
	return true
}

// routes returns the gateway device's routes to containers.
func (w *written) routes() (routes []nl.Route) {
	_, _, hidden := plan(w.networks)
	for _, p := range hidden {
		routes = append(routes, nl.Route{Index: w.device, To: single(p.Address)})
	}
	return routes
}

// WatchRoutes is nl.WatchRoutes, but for the routes that this Host adds and removes as containers come and go.
func (h *Host) WatchRoutes(ctx context.Context, changed func()) error {
	return nl.WatchRoutes(ctx, func(r nl.Route, gone bool) bool { return !h.expects(r, gone) }, changed)
}

// expects reports whether a route leads to a container, and is present or gone as it should be.
func (h *Host) expects(r nl.Route, gone bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.written == nil || r != (nl.Route{Index: h.written.device, To: single(r.To.Addr())}) {
		return false
	}
	isGateway := func(n Network) bool {
		return slices.ContainsFunc(n.Subnets, func(s netdriver.Subnet) bool { return s.Gateway == r.To.Addr() })
	}
	isWanted := h.peers[r.To.Addr()].Hidden.IsValid()
	return gone != isWanted && !slices.ContainsFunc(h.written.networks, isGateway)
}
