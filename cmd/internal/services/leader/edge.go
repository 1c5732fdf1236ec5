package leader

import (
	"context"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Edge keeps the network between the proxies and the replicas.
type Edge interface {
	// EnsureEdge returns its ID, and creates it if need be.
	EnsureEdge(ctx context.Context) (id string, err error)
	// RemoveEdge removes it, unless it is gone or still has endpoints.
	RemoveEdge(ctx context.Context) error
}

// edgeState is what a leader remembers of that network.
type edgeState struct {
	failed bool // to create it; the next attempt follows removeUnusedEdge
	unused bool // at the last call of removeUnusedEdge
}

// edgeNetwork returns the edge network's ID, or "" if no route needs one or it cannot be made. Replicas then run without it.
func (l *orchestrator) edgeNetwork(ctx context.Context) string {
	if l.cfg.Edge == nil || l.edge.failed || !l.hasRoutes() {
		return ""
	}

	id, err := l.cfg.Edge.EnsureEdge(ctx)
	l.edge = edgeState{failed: err != nil}
	if err != nil && ctx.Err() == nil {
		l.log.Error("create the network for routes; will retry", "err", err)
	}
	return id
}

// removeUnusedEdge removes the edge network once it has been unneeded twice in a row. It reports whether to try again to create it.
func (l *orchestrator) removeUnusedEdge(ctx context.Context) (retry bool) {
	before := l.edge
	l.edge = edgeState{unused: l.cfg.Edge != nil && !l.hasRoutes()}

	if before.unused && l.edge.unused {
		if err := l.cfg.Edge.RemoveEdge(ctx); err != nil && ctx.Err() == nil {
			l.log.Warn("cannot remove the network for routes; will retry", "err", err)
		}
	}
	return before.failed
}

func (l *orchestrator) hasRoutes() bool {
	for _, s := range l.view.Services {
		if strings.TrimSpace(s.Spec.Labels[api.LabelRoutes]) != "" {
			return true
		}
	}
	return false
}
