package admission

import (
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// hasProxy reports whether a worker is to run a proxy.
func (f *facts) hasProxy(worker cluster.NodeID) bool {
	var (
		edge   object.Edge
		labels map[string]string
	)
	if stored := f.edge.get(""); stored != nil {
		edge = *stored
	}
	if spec := f.specs.get(string(worker)); spec != nil {
		labels = spec.Labels
	}
	if _, isLabelled := labels[api.LabelEdge]; f.migrating && !isLabelled {
		// During an upgrade the proxies serve on, and their workers may not have been labelled yet.
		return !edge.ManagersOnly
	}
	return edge.Serves(true, labels)
}

// onEdge reports whether a worker may use the edge network: it runs a proxy, or a task with a route.
func (f *facts) onEdge(worker cluster.NodeID, network string) bool {
	return f.hasProxy(worker) || slices.ContainsFunc(f.onHost[worker], func(t *object.Task) bool { return routed(t, network) })
}

// routed reports whether a task is to be on the edge network. t may be nil.
func routed(t *object.Task, network string) bool { return t != nil && t.Routed.Network == network }
