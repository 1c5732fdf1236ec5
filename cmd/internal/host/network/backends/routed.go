package backends

import (
	"iter"
	"net/netip"
)

// Routed returns the IDs of the containers that receive their service's connections: all on this host, and the other hosts'
// on the given networks.
func (bs *Backends) Routed(networks iter.Seq[string]) map[string]bool {
	routed := map[string]bool{}
	for _, c := range bs.cfg.Containers.All() {
		if c.Status().Serves != nil {
			routed[c.ID] = true
		}
	}

	self := bs.cfg.Cluster.Self().ID
	for id := range networks {
		for _, r := range bs.cfg.Records.Records(id) {
			if r.Service != nil && r.Alive && r.Owner != self {
				routed[r.Container] = true
			}
		}
	}
	return routed
}

// Announced returns the addresses that a container's host announces for it on a cluster-wide network, if any.
func (bs *Backends) Announced(networkID, containerID string) []netip.Prefix {
	for _, r := range bs.cfg.Records.Records(networkID) {
		if r.Container == containerID {
			return r.Addresses()
		}
	}
	return nil
}
