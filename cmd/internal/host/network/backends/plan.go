package backends

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/balance"
)

// networkRules holds the address translations for the containers on one network.
type networkRules struct {
	services balance.Services
	sources  map[string]balance.Sources // by service ID
}

// planRules returns the rules for a network's services and live endpoints.
func planRules(services []directory.Service, endpoints []cluster.Record) *networkRules {
	rules := &networkRules{services: balance.Services{}, sources: map[string]balance.Sources{}}
	inUse := map[netip.Addr]bool{}
	replicas := map[string][]cluster.Record{}
	for _, r := range endpoints {
		inUse[r.Address] = true
		inUse[r.Address6] = true
		replicas[r.ServiceID()] = append(replicas[r.ServiceID()], r)
	}

	for _, s := range services {
		for _, vip := range s.VIPs {
			rules.services[vip] = nil // a virtual IP without backends refuses connections
		}
		rules.addOwnAddresses(s, replicas[s.ID], inUse)
		if s.Single {
			rules.sources[s.ID] = sourcesOf(s, replicas[s.ID])
		}
	}
	for _, r := range endpoints {
		// A replica's record has a Service only while the replica should get the service's connections.
		if r.Service != nil {
			rules.addBackend(r.Service.VIP, r)
			rules.addBackend(r.Service.VIP6, r)
		}
	}

	for _, backends := range rules.services {
		slices.SortFunc(backends, netip.Addr.Compare)
	}
	return rules
}

func (rules *networkRules) addBackend(address netip.Addr, r cluster.Record) {
	if backend := inFamilyOf(address, r); backend.IsValid() && !slices.Contains(rules.services[address], backend) {
		rules.services[address] = append(rules.services[address], backend)
	}
}

// addOwnAddresses handles the addresses that are reserved for a replica across its containers. s.Own lists them by
// place, which is the replica's slot number. While no container has such an address, it is treated as a virtual IP.
// Connections are then refused, unless the slot has a replica at another address. That happens when a replica has
// started beside its predecessor, or has lost its volume. Clients may still remember the old address.
//
// The address is also a virtual IP from when such a replica is ready, so that the predecessor can be drained.
func (rules *networkRules) addOwnAddresses(s directory.Service, replicas []cluster.Record, inUse map[netip.Addr]bool) {
	for place, addresses := range s.Own {
		for _, address := range addresses {
			isVacant := !inUse[address]
			ready := xslices.Filter(replicas, func(r cluster.Record) bool {
				return r.Service != nil && (object.PlaceOf(r.Name) == place || (s.Single && isVacant))
			})
			hasAddress := func(r cluster.Record) bool { return inFamilyOf(address, r) == address }
			isElsewhere := func(r cluster.Record) bool { return !hasAddress(r) }
			isBeingReplaced := slices.ContainsFunc(replicas, hasAddress) && slices.ContainsFunc(ready, isElsewhere)
			if !isVacant && !isBeingReplaced {
				continue
			}

			rules.services[address] = nil
			for _, r := range ready {
				rules.addBackend(address, r)
			}
		}
	}
}

// sourcesOf returns the source translations for a service with a single replica. Connections from the replica, and from
// its replacement during an update, appear to come from the addresses that the service's name resolves to.
func sourcesOf(s directory.Service, replicas []cluster.Record) balance.Sources {
	sources := balance.Sources{}
	for _, r := range replicas {
		for _, shown := range s.Addrs {
			if own := inFamilyOf(shown, r); own.IsValid() && own != shown {
				sources[own] = shown
			}
		}
	}
	return sources
}

// inFamilyOf returns the record's address that is of the same family as a.
func inFamilyOf(a netip.Addr, r cluster.Record) netip.Addr {
	switch {
	case a.Is4():
		return r.Address
	case a.Is6():
		return r.Address6
	}
	return netip.Addr{}
}

// addTo adds the rules to a sandbox's spec. It omits the source translations of the sandbox's own service, because
// replicas tell each other apart by their real addresses.
func (rules *networkRules) addTo(spec balance.Spec, ownService string) {
	maps.Copy(spec.Services, rules.services)
	for service, sources := range rules.sources {
		if service != ownService {
			maps.Copy(spec.Sources, sources)
		}
	}
}
