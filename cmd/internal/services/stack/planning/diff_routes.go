package planning

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// This file describes changes of routes to the user.

// diffRoutes returns one line for each route that a service gains (+), changes (~) or loses (-).
func diffRoutes(oldSpec, newSpec swarm.ServiceSpec) []string {
	if oldSpec.Labels[api.LabelRoutes] == newSpec.Labels[api.LabelRoutes] {
		return nil
	}

	// unmatched holds the old routes for which no new route of the same name has been found.
	unmatched := map[string]api.Route{}
	for _, route := range routing.Of(oldSpec) {
		unmatched[route.Name()] = route
	}

	var lines []string
	for _, route := range routing.Of(newSpec) {
		oldRoute, existed := unmatched[route.Name()]
		delete(unmatched, route.Name())

		if existed {
			lines = append(lines, diffRoute(oldRoute, route)...)
		} else {
			lines = append(lines, "+ route "+strings.Join(append([]string{describeRoute(route)}, route.Texts()...), ", "))
		}
	}

	for _, route := range routing.Of(oldSpec) {
		if _, removed := unmatched[route.Name()]; removed {
			lines = append(lines, "- route "+route.URL())
		}
	}
	return lines
}

// diffRoute describes the changes between two routes of the same name.
func diffRoute(oldRoute, route api.Route) []string {
	options := slices.Concat(optionsOnlyIn(oldRoute, route, "-"), optionsOnlyIn(route, oldRoute, "+"))
	if len(options) == 0 && oldRoute.RouteOptions != route.RouteOptions {
		options = []string{"another order"}
	}
	oldRoute.RouteOptions = route.RouteOptions

	var lines []string
	if describeRoute(oldRoute) != describeRoute(route) {
		lines = append(lines, fmt.Sprintf("~ route %s (was %s)", describeRoute(route), describeRoute(oldRoute)))
	} else if oldRoute != route { // only the certificate is left
		lines = append(lines, "~ certificate of route "+route.URL())
	}
	if len(options) > 0 {
		lines = append(lines, "~ options of route "+route.URL()+": "+strings.Join(options, " "))
	}
	return lines
}

// optionsOnlyIn returns the options that route has and other lacks, each after a sign.
func optionsOnlyIn(route, other api.Route, sign string) (options []string) {
	others := other.Texts()
	for _, option := range route.Texts() {
		if !slices.Contains(others, option) {
			options = append(options, sign+option)
		}
	}
	return options
}

// describeRoute returns a route's URL and destination, such as "https://example.com to port 80".
func describeRoute(route api.Route) string {
	switch {
	case route.Redirect != "":
		return route.URL() + ", redirected to " + route.Redirect
	case route.Strip:
		return fmt.Sprintf("%s to port %d, without %s", route.URL(), route.Port, route.Path)
	}
	return fmt.Sprintf("%s to port %d", route.URL(), route.Port)
}

// routesInSummary is how many routes summarizeRouteChanges names when it shortens its list.
const routesInSummary = 3

// summarizeRouteChanges compares the routes of two releases of a stack, and returns one line for the stack's history,
// such as "+a.com ~b.com -c.com and 2 more". oldRelease may be nil.
func summarizeRouteChanges(oldRelease, newRelease *api.ReleaseSpec) string {
	oldRoutes := routeDefinitions(oldRelease)
	newRoutes := routeDefinitions(newRelease)

	var changes []string
	for _, name := range sortedKeysOfBoth(oldRoutes, newRoutes) {
		switch {
		case oldRoutes[name] == "":
			changes = append(changes, "+"+name)
		case newRoutes[name] == "":
			changes = append(changes, "-"+name)
		case oldRoutes[name] != newRoutes[name]:
			changes = append(changes, "~"+name)
		}
	}

	// A single extra route is named rather than counted.
	if extra := len(changes) - routesInSummary; extra > 1 {
		changes = append(changes[:routesInSummary], fmt.Sprintf("and %d more", extra))
	}
	return strings.Join(changes, " ")
}

// routeDefinitions maps the name of each route in a release to a comparable text with the route's service and settings.
func routeDefinitions(release *api.ReleaseSpec) map[string]string {
	if release == nil {
		return nil
	}

	definitions := map[string]string{}
	for _, service := range release.Services {
		for _, route := range routing.Of(service.Spec) {
			definitions[route.Name()] = service.Spec.Name + " " + route.String()
		}
	}
	return definitions
}
