package leases

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver/ipam"
)

// Hold restores an endpoint's leases on a local network after a restart.
func (l *Leases) Hold(n *catalog.Network, ep state.Endpoint) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range ep.Addresses() {
		l.holdersOf(n)[p.Addr()] = ep.ID
	}
}

// Forget drops the leases of a removed local network.
func (l *Leases) Forget(n *catalog.Network) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.local, n.ID)
}

// holdersOf returns the endpoints that have a network's addresses. l.mu must be held.
func (l *Leases) holdersOf(n *catalog.Network) map[netip.Addr]string {
	if l.local[n.ID] == nil {
		l.local[n.ID] = map[netip.Addr]string{}
	}
	return l.local[n.ID]
}

func (l *Leases) takeLocal(n *catalog.Network, pool ipam.Pool, asked netip.Addr, endpoint string) (netip.Addr, error) {
	var requested map[netip.Addr]bool
	if !asked.IsValid() {
		requested = l.requested(n)
	}
	a, holder, err := l.chooseLocal(n, pool, asked, endpoint, requested)
	switch {
	case err != nil:
		return a, exhausted(n, pool, "this host's containers hold them")
	case holder != "":
		return a, inUse(a, n, l.localHolder(holder), l.cfg.NodeName)
	}
	return a, nil
}

// chooseLocal assigns an address to an endpoint: asked if that is valid, or else the lowest address that is free and
// not requested. If another endpoint has asked's lease, chooseLocal assigns nothing and returns that endpoint as
// holder.
func (l *Leases) chooseLocal(
	n *catalog.Network, pool ipam.Pool, asked netip.Addr, endpoint string, requested map[netip.Addr]bool,
) (a netip.Addr, holder string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	held := l.holdersOf(n)
	if a = asked; !a.IsValid() {
		a, err = pool.Lowest(func(a netip.Addr) bool { _, ok := held[a]; return ok || requested[a] })
	}
	if err != nil || held[a] != "" {
		return a, held[a], err
	}
	held[a] = endpoint
	return a, "", nil
}

func (l *Leases) releaseLocal(n *catalog.Network, a netip.Addr, endpoint string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if held := l.local[n.ID]; held[a] == endpoint {
		delete(held, a)
	}
}

// localHolder names the container whose endpoint has an address of this host's own network.
func (l *Leases) localHolder(endpoint string) string {
	for _, c := range l.cfg.Containers.Records() {
		for _, ep := range c.Status.Endpoints {
			if ep.ID == endpoint {
				return c.Spec.Name
			}
		}
	}
	return "that starts or stops just now"
}

func (l *Leases) usedLocal(n *catalog.Network) []netip.Addr {
	all := l.requested(n)
	l.mu.Lock()
	defer l.mu.Unlock()
	for a := range l.local[n.ID] {
		all[a] = true
	}
	return slices.Collect(maps.Keys(all))
}
