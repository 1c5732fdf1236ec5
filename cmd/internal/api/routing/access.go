package routing

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Sites holds routes by their names. It decides who is let in at each, for the proxies and for all that is shown.
type Sites map[string]api.Route

// SitesOf returns the routes of some services.
func SitesOf(specs ...swarm.ServiceSpec) Sites {
	sites := Sites{}
	for _, spec := range specs {
		for _, route := range Of(spec) {
			sites.Add(route)
		}
	}
	return sites
}

// Add adds a route, unless there is one of that name.
func (s Sites) Add(route api.Route) {
	if _, exists := s[route.Name()]; !exists {
		s[route.Name()] = route
	}
}

// Access returns who is let in at a route. A route without auth or allow inherits that option from the nearest shorter route. If
// none says anything of allow, a private name is for private addresses: any stranger can send that name to a public address.
func (s Sites) Access(route api.Route) api.RouteAccess {
	var access api.RouteAccess
	if parent, exists := s.parent(route); exists {
		access = s.Access(parent)
		if parent.Auth != "" {
			access.AuthFrom = parent.Name()
		}
		if parent.Allow != "" {
			access.AllowFrom = parent.Name()
		}
	} else if api.IsPrivateName(route.Host) {
		access = api.RouteAccess{Allow: api.AllowPrivate, ByName: true}
	}

	if route.Auth != "" || route.AuthOff {
		access.Auth = route.Auth
		access.AuthFrom = ""
	}
	if route.Allow != "" || route.AllowOff {
		access.Allow = route.Allow
		access.AllowFrom = ""
		access.ByName = false
	}
	return access
}

// parent returns the route that gets the requests for the path above a route's. As in the proxy, a wildcard's routes come last.
func (s Sites) parent(route api.Route) (api.Route, bool) {
	_, domain, _ := strings.Cut(route.Host, ".")
	for _, host := range []string{route.Host, "*." + domain} {
		for path := route.Path; path != ""; {
			path = path[:strings.LastIndexByte(path, '/')]
			if parent, exists := s[api.Route{Host: host, Path: path}.Name()]; exists {
				return parent, true
			}
		}
	}
	return api.Route{}, false
}

// InheritsLabel returns the value of api.LabelInherits for a service. s has the routes of the service's stack.
func (s Sites) InheritsLabel(spec swarm.ServiceSpec) string {
	var words []string
	own := SitesOf(spec)
	for name, route := range own {
		access := s.Access(route)
		for _, source := range []string{access.AuthFrom, access.AllowFrom} {
			if _, isOwn := own[source]; source != "" && !isOwn {
				words = append(words, name+"="+source)
			}
		}
	}
	slices.Sort(words)
	return strings.Join(slices.Compact(words), " ")
}

// Awaited returns the name of a missing route from which a route is to inherit, or "". labels are those of the route's service.
func (s Sites) Awaited(route api.Route, labels map[string]string) string {
	for word := range strings.FieldsSeq(labels[api.LabelInherits]) {
		name, source, _ := strings.Cut(word, "=")
		if _, exists := s[source]; !exists && name == route.Name() {
			return source
		}
	}
	return ""
}
