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

// Hosts returns the DNS entries that the services which an owner admits have even while no replica runs.
func Hosts(services []Service, owner naming.Owner) (hosts []dnsd.Host) {
	for _, s := range services {
		if owner.Admits(s.Stack) {
			hosts = append(hosts, s.hosts()...)
		}
	}
	return hosts
}

// zoneKey identifies the zone in which one owner's names are looked up on a network.
type zoneKey struct {
	networkID string
	owner     naming.Owner
}

// Zone returns the Hosts of the services on a network, or nil if it has no services.
func (d *Directory) Zone(networkID, networkName string, owner naming.Owner) *dnsd.Zone {
	d.mu.Lock()
	defer d.mu.Unlock()
	key := zoneKey{networkID, owner}
	if zone := d.zones[key]; zone != nil || d.services[networkID] == nil {
		return zone
	}

	d.zones[key] = dnsd.NewZone(networkName, Hosts(d.services[networkID], owner))
	return d.zones[key]
}
