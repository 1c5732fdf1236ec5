package backends

import (
	"iter"
	"net/netip"

	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// Routed returns the containers that receive their service's connections: all on this host, and the other hosts'
// on the given networks.
func (bs *Backends) Routed(networks iter.Seq[string]) map[servicestatus.Container]bool {
	self := bs.cfg.Cluster.Self().ID
	routed := map[servicestatus.Container]bool{}
	for _, c := range bs.cfg.Containers.All() {
		if c.Status().Serves != nil {
			routed[servicestatus.Container{Node: string(self), ID: c.ID}] = true
		}
	}

	for id := range networks {
		for _, r := range bs.cfg.Records.Records(id) {
			if r.Service != nil && r.Alive && !r.Awaited && r.Owner != self {
				routed[servicestatus.Container{Node: string(r.Owner), ID: r.Container}] = true
			}
		}
	}
	return routed
}

// Announced returns the addresses that a container's host announces for it on a cluster-wide network, if any.
func (bs *Backends) Announced(networkID string, c servicestatus.Container) []netip.Prefix {
	for _, r := range bs.cfg.Records.Records(networkID) {
		if string(r.Owner) == c.Node && r.Container == c.ID {
			return r.Addresses()
		}
	}
	return nil
}
