package table

import (
	"cmp"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Route is a route of a service.
type Route struct {
	api.Route
	Service *object.Service
	// ShadowedBy is the older service that has the same host and path, and gets the requests. It is nil for the winner.
	ShadowedBy *object.Service
}

// Routes returns the routes of some services by host and path, each winner before those that it shadows. It leaves out what does not
// parse.
func Routes(services []*object.Service) (all []Route) {
	for _, s := range services {
		routes, _ := api.Routes(s.Spec.Labels)
		for _, r := range routes {
			all = append(all, Route{Route: r, Service: s})
		}
	}

	slices.SortFunc(all, func(a, b Route) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Path, b.Path), object.Senior(a.Service, b.Service))
	})
	for i := 1; i < len(all); i++ {
		if before := all[i-1]; before.Host == all[i].Host && before.Path == all[i].Path {
			all[i].ShadowedBy = cmp.Or(before.ShadowedBy, before.Service)
		}
	}
	return all
}
