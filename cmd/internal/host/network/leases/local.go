package leases

import (
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver/ipam"
)

// LocalTable holds the leases of this host's own networks, in memory.
type LocalTable struct {
	nodeName   string
	containers Containers

	mu      sync.Mutex
	holders map[string]map[netip.Addr]string // by network ID and address, the endpoint's ID
}

// Hold restores an endpoint's leases on a local network after a restart.
func (t *LocalTable) Hold(n *catalog.Network, ep state.Endpoint) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range ep.Addresses() {
		t.holdersOf(n)[p.Addr()] = ep.ID
	}
}

// Forget drops the leases of a removed local network.
func (t *LocalTable) Forget(n *catalog.Network) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.holders, n.ID)
}

// holdersOf returns the endpoints that have a network's addresses. t.mu must be held.
func (t *LocalTable) holdersOf(n *catalog.Network) map[netip.Addr]string {
	if t.holders[n.ID] == nil {
		t.holders[n.ID] = map[netip.Addr]string{}
	}
	return t.holders[n.ID]
}

func (t *LocalTable) take(n *catalog.Network, pool ipam.Pool, asked netip.Addr, endpoint string) (netip.Addr, error) {
	var requested map[netip.Addr]bool
	if !asked.IsValid() {
		requested = requestedOn(n, t.containers)
	}
	a, holder, err := t.choose(n, pool, asked, endpoint, requested)
	switch {
	case err != nil:
		return a, exhausted(n, pool, "this host's containers hold them")
	case holder != "":
		return a, inUse(a, n, t.holderName(holder), t.nodeName)
	}
	return a, nil
}

// choose assigns an address to an endpoint: asked if that is valid, or else the lowest address that is free and
// not requested. If another endpoint has asked's lease, choose assigns nothing and returns that endpoint as
// holder.
func (t *LocalTable) choose(
	n *catalog.Network, pool ipam.Pool, asked netip.Addr, endpoint string, requested map[netip.Addr]bool,
) (a netip.Addr, holder string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	held := t.holdersOf(n)
	if a = asked; !a.IsValid() {
		a, err = pool.Lowest(func(a netip.Addr) bool { _, ok := held[a]; return ok || requested[a] })
	}
	if err != nil || held[a] != "" {
		return a, held[a], err
	}
	held[a] = endpoint
	return a, "", nil
}

func (t *LocalTable) release(n *catalog.Network, a netip.Addr, endpoint string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if held := t.holders[n.ID]; held[a] == endpoint {
		delete(held, a)
	}
}

// holderName names the container whose endpoint has an address of this host's own network.
func (t *LocalTable) holderName(endpoint string) string {
	for _, c := range t.containers.Records() {
		for _, ep := range c.Status.Endpoints {
			if ep.ID == endpoint {
				return c.Spec.Name
			}
		}
	}
	return "that starts or stops just now"
}

func (t *LocalTable) used(n *catalog.Network) []netip.Addr {
	all := requestedOn(n, t.containers)
	t.mu.Lock()
	defer t.mu.Unlock()
	for a := range t.holders[n.ID] {
		all[a] = true
	}
	return slices.Collect(maps.Keys(all))
}
