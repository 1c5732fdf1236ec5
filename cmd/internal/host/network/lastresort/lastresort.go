// Package lastresort trims the endpoint records of an awaited host. That is a host that is down but may only have stalled,
// until the cluster's failover delay has passed, or one that has returned, until its daemon has confirmed the records.
//
// Names, ports and services that a healthy host also offers are withdrawn at once. The rest stays, so that a connection
// to a service's last replica waits for a stalled host instead of being refused.
package lastresort

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

// Trim returns a network's records, with the awaited records stripped of everything that a healthy host offers. local
// returns the services of this host's containers. records may lack these services, because this host publishes its
// records only after it has changed its own rules.
func Trim(records []cluster.Owned, local func() []*state.Service) []cluster.Owned {
	if !slices.ContainsFunc(records, func(r cluster.Owned) bool { return r.Awaited }) {
		return records
	}

	healthy := offersOf(records, local())
	trimmed := slices.Clone(records)
	for i, r := range trimmed {
		if r.Awaited {
			trimmed[i] = healthy.removeFrom(r)
		}
	}
	return trimmed
}

// offers holds the addresses, names, services and ports of the healthy hosts on a network.
type offers struct {
	addresses map[netip.Addr]bool
	macs      map[string]bool
	names     map[string]bool // in lower case
	services  map[string]bool // by ID
	ports     map[port]bool
}

type port struct {
	proto  string
	number uint16
}

func offersOf(records []cluster.Owned, local []*state.Service) offers {
	o := offers{
		addresses: map[netip.Addr]bool{},
		macs:      map[string]bool{},
		names:     map[string]bool{},
		services:  map[string]bool{},
		ports:     map[port]bool{},
	}
	for _, r := range records {
		if r.Alive && !r.Awaited {
			o.add(r.Record)
		}
	}
	for _, service := range local {
		o.services[service.ID] = true
		for _, p := range service.Ports {
			o.ports[port{p.Proto, p.Published}] = true
		}
	}
	return o
}

func (o offers) add(r cluster.Record) {
	o.macs[r.MAC] = r.MAC != ""
	for _, address := range r.Addresses() {
		o.addresses[address.Addr()] = true
	}
	for _, p := range r.Ports {
		o.ports[port{p.Proto, p.Port}] = true
	}

	names := r.Names
	if r.Service != nil {
		o.services[r.Service.ID] = true
		names = slices.Concat(names, r.Service.Names)
	}
	for _, name := range names {
		o.names[strings.ToLower(name)] = true
	}
}

// removeFrom returns r without the names, ports and service that o has. It does not modify r's shared slices.
func (o offers) removeFrom(r cluster.Owned) cluster.Owned {
	if o.addresses[r.Address] || o.addresses[r.Address6] || o.macs[r.MAC] {
		// A successor has taken over a fixed address.
		r.Alive = false
		r.Awaited = false
		return r
	}

	r.Names = o.uniqueNames(r.Names)
	r.Ports = slices.DeleteFunc(slices.Clone(r.Ports), func(p cluster.Port) bool { return o.ports[port{p.Proto, p.Port}] })
	if r.Service == nil || o.services[r.Service.ID] {
		r.Service = nil
		return r
	}

	service := *r.Service
	service.Names = o.uniqueNames(service.Names)
	r.Service = &service
	return r
}

func (o offers) uniqueNames(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return o.names[strings.ToLower(name)] })
}
