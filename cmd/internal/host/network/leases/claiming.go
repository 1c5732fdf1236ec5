package leases

import (
	"maps"
	"net/netip"
	"sync"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver/ipam"
)

// claiming holds the free addresses that this host is asking the cluster for. Containers that start together would otherwise all ask
// for the lowest, and each would lose one race to every container before it.
type claiming struct {
	mu        sync.Mutex
	addresses map[networkAddress]bool
}

type networkAddress struct {
	networkID string
	address   netip.Addr
}

// chooseToClaim is chooseFreeAddress for an address that other calls avoid until done is called.
func (l *Leases) chooseToClaim(
	n *catalog.Network, pool ipam.Pool, held map[netip.Addr]lease, excluded map[netip.Addr]bool, addressHistory history,
) (a netip.Addr, done func(), err error) {
	c := &l.claiming
	c.mu.Lock()
	defer c.mu.Unlock()

	avoided := map[netip.Addr]bool{}
	maps.Copy(avoided, excluded)
	for other := range c.addresses {
		if other.networkID == n.ID {
			avoided[other.address] = true
		}
	}

	if a, err = l.chooseFreeAddress(n, pool, held, avoided, addressHistory); err != nil { // another claim may yet fail
		a, err = l.chooseFreeAddress(n, pool, held, excluded, addressHistory)
		return a, func() {}, err
	}

	chosen := networkAddress{n.ID, a}
	c.addresses[chosen] = true
	return a, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.addresses, chosen)
	}, nil
}
