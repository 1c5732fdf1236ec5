package api

import (
	"slices"
	"strconv"
)

// A replica's container is named after its task, as in Swarm. Scripts and tools for docker compose know it by another name, such
// as shop-db-1. The daemon resolves these names for its own host, and the client for the others.

// LabelLasting on a task is "true" if a user may stop and start the task's container. The cluster replaces any other task whose
// container has stopped.
const LabelLasting = "io.minictl.lasting"

// ReplicaPlace is what tells a replica from its service's others.
type ReplicaPlace struct {
	Slot  int // 0 in a global service
	IsJob bool

	// Only a global service needs these: the name of the replica's host, and those of the hosts of all the service's tasks.
	Host         string
	ServiceHosts []string
}

// IsGlobal reports whether the replica is told by its host.
func (p ReplicaPlace) IsGlobal() bool { return p.Slot == 0 && !p.IsJob }

// Names returns the replica's names in compose ps, docker compose and docker-compose 1. service is its name in the compose file.
func (p ReplicaPlace) Names(project, service string) (names []string) {
	for _, suffix := range p.suffixes() {
		names = append(names, project+"_"+service+"."+suffix, project+"-"+service+"-"+suffix, project+"_"+service+"_"+suffix)
	}
	return names
}

// suffixes returns the number that compose exec --index takes, and in a global service also the host's name.
func (p ReplicaPlace) suffixes() []string {
	switch {
	case p.IsJob:
		return []string{strconv.Itoa(p.Slot + 1)} // a job's slots count from 0
	case !p.IsGlobal():
		return []string{strconv.Itoa(p.Slot)}
	case p.Host == "":
		return nil
	}

	hosts := slices.Compact(slices.Sorted(slices.Values(p.ServiceHosts)))
	earlierHosts, _ := slices.BinarySearch(hosts, p.Host)
	return []string{strconv.Itoa(earlierHosts + 1), p.Host}
}
