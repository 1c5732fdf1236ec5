package leader

import (
	"context"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Edge manages the edge network, over which the cluster's HTTP proxies reach the replicas of services. The network is
// needed only while some service has a route: a host name and path that the proxies forward to the service.
type Edge interface {
	// EnsureEdge creates the edge network if it does not exist, and returns the network's ID.
	EnsureEdge(ctx context.Context) (id string, err error)
	// RemoveEdge removes the edge network, unless the network is already gone or still has endpoints.
	RemoveEdge(ctx context.Context) error
}

// edgeState is the orchestrator's memory of the edge network.
type edgeState struct {
	// createFailed is set if the network could not be created. It suspends further attempts until the next periodic cleanup.
	createFailed bool
	// unused is set if the last cleanup found no routes.
	unused bool
}

// ensureEdgeNetwork returns the edge network's ID, and creates the network if necessary. It returns "" if no service has
// a route, or if the network cannot be created. Replicas then run without the network.
func (o *orchestrator) ensureEdgeNetwork(ctx context.Context) string {
	if o.cfg.Edge == nil || o.edge.createFailed || !o.hasRoutes() {
		return ""
	}

	id, err := o.cfg.Edge.EnsureEdge(ctx)
	o.edge.unused = false
	o.edge.createFailed = err != nil
	if err != nil && ctx.Err() == nil {
		o.log.Error("create the network for routes; will retry", "err", err)
	}
	return id
}

// removeUnusedEdgeNetwork removes the edge network once two cleanups in a row have found no routes.
func (o *orchestrator) removeUnusedEdgeNetwork(ctx context.Context) {
	if o.cfg.Edge == nil {
		return
	}

	previouslyUnused := o.edge.unused
	o.edge.unused = !o.hasRoutes()
	if previouslyUnused && o.edge.unused {
		if err := o.cfg.Edge.RemoveEdge(ctx); err != nil && ctx.Err() == nil {
			o.log.Warn("cannot remove the network for routes; will retry", "err", err)
		}
	}
}

// hasRoutes reports whether any service has a route.
func (o *orchestrator) hasRoutes() bool {
	for _, service := range o.view.Services {
		if strings.TrimSpace(service.Spec.Labels[api.LabelRoutes]) != "" {
			return true
		}
	}
	return false
}
