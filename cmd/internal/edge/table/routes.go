package table

import (
	"cmp"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Route is a host name and path that the reverse proxy serves, together with the service whose label declares it.
type Route struct {
	api.Route
	Service *object.Service
	Access  api.RouteAccess
	// Awaited names the missing route whose auth or allow this route is to inherit. Until that is there, this route is not served.
	Awaited string
	// ShadowedBy is set if several services declare the same host name and path. It points to the oldest of them,
	// which gets the requests. It is nil in the route of that oldest service.
	ShadowedBy *object.Service
}

// Routes returns the routes of the services, sorted by host name, then by path, then with the oldest service first.
// It skips routes that do not parse.
func Routes(services []*object.Service) []Route {
	var routes []Route
	for _, service := range services {
		declared, _ := api.Routes(service.Spec.Labels)
		for _, route := range declared {
			routes = append(routes, Route{Route: route, Service: service})
		}
	}

	slices.SortFunc(routes, func(a, b Route) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Path, b.Path), object.CompareByCreation(a.Service, b.Service))
	})

	// Duplicates are now adjacent, and the first of each group shadows the others.
	for i := 1; i < len(routes); i++ {
		previous := routes[i-1]
		if previous.Host == routes[i].Host && previous.Path == routes[i].Path {
			routes[i].ShadowedBy = cmp.Or(previous.ShadowedBy, previous.Service)
		}
	}

	sites := routing.Sites{}
	for _, route := range routes {
		sites.Add(route.Route)
	}
	for i, route := range routes {
		routes[i].Access = sites.Access(route.Route)
		routes[i].Awaited = sites.Awaited(route.Route, route.Service.Spec.Labels)
	}
	return routes
}

// ToWire returns the route as it appears in a proxy's routing table.
func (r Route) ToWire(settings object.Edge) wire.Route {
	route := wire.Route{
		Host:     r.Host,
		Path:     r.Path,
		Plain:    r.Plain,
		Strip:    r.Strip,
		ACME:     r.Issuer == api.IssuerACME,
		Redirect: r.Redirect,

		Sticky:    r.Sticky,
		Compress:  r.Compress,
		Stream:    r.Stream,
		HSTS:      r.HSTS,
		Auth:      r.Access.Auth,
		Realm:     r.Access.AuthFrom,
		Allow:     r.Access.Allow,
		Dotfiles:  r.Dotfiles,
		Headers:   r.Headers,
		ErrorPage: r.ErrorPage,

		Check:       r.Check,
		Forwarded:   r.Forwarded,
		Maintenance: settings.InMaintenance(r.Route),
	}
	if r.Port != 0 { // a redirect has no port, and leads to no service
		route.Service = r.Service.ID
		route.Port = r.Port
	}
	return route
}
