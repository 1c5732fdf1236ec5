package directory

import (
	"slices"
	"strings"

	"github.com/minictl/minictl/dnsd"
)

// tasksPrefix turns a service's name into the one that lists its replicas.
const tasksPrefix = "tasks."

// TaskNames returns the names that list the replicas of a service with the given names.
func TaskNames(names []string) (out []string) {
	for _, name := range names {
		out = append(out, tasksPrefix+name)
	}
	return out
}

// Hosts returns the DNS entries that services have even while no replica runs.
func Hosts(services []Service) (hosts []dnsd.Host) {
	for _, s := range services {
		hosts = append(hosts, s.hosts()...)
	}
	return hosts
}

// Zone returns the Hosts of the services on a network, or nil if it has no services.
func (d *Directory) Zone(networkID, networkName string) *dnsd.Zone {
	d.mu.Lock()
	defer d.mu.Unlock()
	if zone := d.zones[networkID]; zone != nil || d.services[networkID] == nil {
		return zone
	}

	d.zones[networkID] = dnsd.NewZone(networkName, Hosts(d.services[networkID]))
	return d.zones[networkID]
}

// InStack returns the name to resolve when a stack's container on the given networks looks up a lower-case name. Many
// stacks have a service "db". If the container can also see another stack's "db", the name becomes "STACK_db", even
// while that service has no replica.
func (d *Directory) InStack(stack string, networks []string, name string) string {
	short := strings.TrimPrefix(name, tasksPrefix)
	full := strings.ToLower(stack) + "_" + short

	var own, foreign bool
	for _, id := range networks {
		for _, s := range d.On(id) {
			if slices.Contains(s.Names, short) {
				own = own || s.Names[0] == full
				foreign = foreign || s.Stack != stack
			}
		}
	}

	if !own || !foreign {
		return name
	}
	return strings.TrimSuffix(name, short) + full
}
