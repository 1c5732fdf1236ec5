package servicestatus

import (
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// WasOn reports whether a node has the replica, or had it just before its newest task.
func (r Replica) WasOn(nodeID string) bool {
	for _, task := range r.tasks[:min(len(r.tasks), 2)] {
		if task.Host() == nodeID {
			return true
		}
	}
	return r.nodeID == nodeID
}

// isPinned reports whether a service serves from one host, and its spec keeps every other host from taking over. It looks neither at
// volumes nor at free resources.
func (f Facts) isPinned(service *object.Service, count Count) bool {
	serving := map[string]bool{}
	for _, r := range count.Replicas {
		if r.State == Serving {
			serving[r.Host] = true
		}
	}
	if len(serving) != 1 {
		return false
	}

	if !service.Rules().ReturnsAfterHostDown() || service.Spec.Mode.Global != nil {
		return true
	}
	for id, node := range f.Nodes {
		if !serving[f.hostName(id)] && schedule.Suits(node, service) {
			return false
		}
	}
	return true
}
