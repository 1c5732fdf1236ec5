// Package edgerouter serves the API routes for the edge, the HTTPS proxies on all hosts. In Backend, a route is not a
// route of this API, but a host name and path that the proxies lead to a service.
package edgerouter

import (
	"context"
	"io"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend Backend // optional
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	routes := []router.Route{
		router.Handle(endpoint.RouteList, rt.routeList),
		router.Handle(endpoint.Probe, rt.probe),
		router.HandleStream(endpoint.RouteLogs, rt.routeLogs),
		router.HandleNoResult(endpoint.RouteMaintenance, rt.routeMaintenance),
		router.Handle(endpoint.EdgeSettings, rt.edgeSettings),
		router.HandleNoResult(endpoint.EdgeUpdate, rt.edgeUpdate),
		router.HandleStream(endpoint.EdgeRoot, rt.edgeRoot),
	}
	if rt.Backend == nil {
		router.Disable(routes, "this host knows nothing of routes: ask a manager")
	}
	return routes
}

// Backend reports on the services' routes, and keeps the cluster's settings for them.
type Backend interface {
	RouteList(ctx context.Context, f api.Filters) ([]api.RouteStatus, error)
	// Probe tries routes and published ports.
	Probe(ctx context.Context, request api.ProbeRequest) (api.ProbeResponse, error)
	// RouteNames lists the names that the proxies serve, without asking other hosts.
	RouteNames(ctx context.Context) ([]string, error)
	// RouteLogs writes the access logs of all hosts as api.LogLines.
	RouteLogs(ctx context.Context, o api.LogsOptions, w io.Writer) error
	RouteMaintenance(ctx context.Context, request api.RouteMaintenance) error
	EdgeSettings(ctx context.Context) (api.EdgeSettings, error)
	// EdgeUpdate replaces the settings if their Version is still current.
	EdgeUpdate(ctx context.Context, settings api.EdgeSettings) error
	// EdgeRoot returns the root of the CA for private names, in PEM.
	EdgeRoot(ctx context.Context) ([]byte, error)
}

func (rt *Router) routeList(r *router.Request, filter api.Filters) ([]api.RouteStatus, error) {
	return rt.Backend.RouteList(r.Context(), filter)
}

func (rt *Router) probe(r *router.Request, request api.ProbeRequest) (api.ProbeResponse, error) {
	return rt.Backend.Probe(r.Context(), request)
}

func (rt *Router) routeLogs(w http.ResponseWriter, r *router.Request, opts api.LogsOptions) error {
	return r.SendLogLines(w, func(out io.Writer) error { return rt.Backend.RouteLogs(r.Context(), opts, out) })
}

func (rt *Router) routeMaintenance(r *router.Request, request api.RouteMaintenance) error {
	return rt.Backend.RouteMaintenance(r.Context(), request)
}

func (rt *Router) edgeSettings(r *router.Request, _ api.None) (api.EdgeSettings, error) {
	return rt.Backend.EdgeSettings(r.Context())
}

func (rt *Router) edgeUpdate(r *router.Request, settings api.EdgeSettings) error {
	return rt.Backend.EdgeUpdate(r.Context(), settings)
}

func (rt *Router) edgeRoot(w http.ResponseWriter, r *router.Request, _ api.None) error {
	certificate, err := rt.Backend.EdgeRoot(r.Context())
	if err != nil {
		return err
	}
	_, err = w.Write(certificate)
	return err
}
