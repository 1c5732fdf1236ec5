package directory

import (
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/dnsd"
)

// TaskNames returns the names that list the replicas of a service with the given names.
func TaskNames(names []string) (out []string) {
	for _, name := range names {
		out = append(out, naming.TasksPrefix+name)
	}
	return out
}

// Names returns the table that says whose each of the services' names is.
func (d *Directory) Names() naming.Table {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.names
}

// Admits reports whether a container on a network answers for an owner's name. serviceID is empty unless the container is a replica.
// The replicas of a service that was removed, or has left the network, are nobody's.
func (d *Directory) Admits(owner naming.Owner, networkID, serviceID string) bool {
	if serviceID == "" || !owner.Exists {
		return !owner.HidesContainers
	}
	s := d.Find(networkID, serviceID)
	return s.ID != "" && owner.Admits(s.Stack)
}

// Hosts returns the DNS entries that a network's services in a scope have even while no replica runs.
func (d *Directory) Hosts(networkID string, scope Scope) []dnsd.Host {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hosts(networkID, scope)
}

// hosts is Hosts for a caller that holds d.mu.
func (d *Directory) hosts(networkID string, scope Scope) (hosts []dnsd.Host) {
	for _, s := range d.services[networkID] {
		if scope.Owner.Admits(s.Stack) && scope.Shows(d.hubs[networkID], s.Stack) {
			hosts = append(hosts, s.hosts()...)
		}
	}
	return hosts
}

// zoneKey identifies the zone of one scope on a network.
type zoneKey struct {
	networkID string
	scope     Scope
}

// Zone returns the Hosts of the services on a network, or nil if it has no services.
func (d *Directory) Zone(networkID, networkName string, scope Scope) *dnsd.Zone {
	d.mu.Lock()
	defer d.mu.Unlock()
	key := zoneKey{networkID, scope}
	if zone := d.zones[key]; zone != nil || d.services[networkID] == nil {
		return zone
	}

	d.zones[key] = dnsd.NewZone(networkName, d.hosts(networkID, scope))
	return d.zones[key]
}
