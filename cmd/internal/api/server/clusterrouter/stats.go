package clusterrouter

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// StatsRouter serves the past use of resources, and the exits of replicas.
type StatsRouter struct {
	Backend StatsBackend // optional
}

// StatsBackend keeps the past use of resources, and the exits of replicas.
type StatsBackend interface {
	ClusterStats(ctx context.Context, req api.StatsRequest) (api.Stats, error)
	ClusterExits(ctx context.Context, req api.ExitsRequest) api.ExitHistory
}

// Routes returns the routes with their handlers.
func (rt *StatsRouter) Routes() []router.Route {
	routes := []router.Route{router.Handle(endpoint.ClusterStats, rt.stats), router.Handle(endpoint.ClusterExits, rt.exits)}
	if rt.Backend == nil {
		router.Disable(routes, "this host keeps no stats: ask a manager")
	}
	return routes
}

func (rt *StatsRouter) stats(r *router.Request, req api.StatsRequest) (api.Stats, error) {
	stats, err := rt.Backend.ClusterStats(r.Context(), req)
	stats.Subjects = router.OrEmpty(stats.Subjects)
	stats.Events = router.OrEmpty(stats.Events)
	return stats, err
}

func (rt *StatsRouter) exits(r *router.Request, req api.ExitsRequest) (api.ExitHistory, error) {
	history := rt.Backend.ClusterExits(r.Context(), req)
	history.Exits = router.OrEmpty(history.Exits)
	return history, nil
}
