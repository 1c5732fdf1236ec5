package routing

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Exposures warns of a service's passwords that are asked for without TLS, and of its bypasses. others are the cluster's other services.
func Exposures(spec swarm.ServiceSpec, others ...swarm.ServiceSpec) (warnings []string) {
	sites := SitesOf(append(slices.Clip(others), spec)...)
	for _, route := range withInheritedAccess(spec, sites) {
		if route.Plain && route.Auth != "" && route.Port != 0 {
			warnings = append(warnings, route.URL()+" asks for its password unencrypted: leave out http://, unless a proxy in front adds TLS")
		}
	}
	return append(warnings, bypasses(spec, sites)...)
}

// NewBypasses describes the bypasses that arise when the cluster's services change.
func NewBypasses(before, after []swarm.ServiceSpec) (texts []string) {
	oldSites, newSites := SitesOf(before...), SitesOf(after...)
	var known []string
	for _, spec := range before {
		known = append(known, bypasses(spec, oldSites)...)
	}
	for _, spec := range after {
		texts = append(texts, bypasses(spec, newSites)...)
	}
	return slices.DeleteFunc(texts, func(text string) bool { return slices.Contains(known, text) })
}

// bypasses describes each restricted route of a service whose pages an open route or a published port serves too. A user may want
// that, because a firewall may close the port, and an application may tell its names apart.
func bypasses(spec swarm.ServiceSpec, sites Sites) (texts []string) {
	routes := withInheritedAccess(spec, sites)
	for _, restricted := range routes {
		if !isRestricted(restricted) || restricted.Port == 0 {
			continue
		}
		if isPublished(spec, restricted.Port) {
			texts = append(texts, fmt.Sprintf("%s is restricted, but its port %d is also published, without auth or allow: "+
				"remove it from the service's ports", restricted.URL(), restricted.Port))
		}
		for _, open := range routes {
			if exposes(open, restricted, routes) {
				texts = append(texts, fmt.Sprintf("%s is restricted, but %s leads to the same pages without auth or allow: "+
					"restrict that route too, or make it a redirect", restricted.URL(), open.URL()))
			}
		}
	}
	return texts
}

// withInheritedAccess returns a service's routes with the auth and allow that apply to them.
func withInheritedAccess(spec swarm.ServiceSpec, sites Sites) []api.Route {
	routes := Of(spec)
	for i, route := range routes {
		access := sites.Access(route)
		routes[i].Auth = access.Auth
		if !access.ByName { // a public name beside a private one is no oversight
			routes[i].Allow = access.Allow
		}
	}
	return routes
}

func isRestricted(r api.Route) bool { return r.Auth != "" || r.Allow != "" }

// isPublished reports whether a TCP port of the service's containers is published on any address but loopback.
func isPublished(spec swarm.ServiceSpec, port uint16) bool {
	isPort := func(p swarm.PortConfig) bool {
		return p.TargetPort == uint32(port) && (p.Protocol == "" || p.Protocol == network.TCP)
	}
	if spec.EndpointSpec != nil && slices.ContainsFunc(spec.EndpointSpec.Ports, isPort) {
		return true
	}

	run, _ := api.RunOptionsOf(spec.TaskTemplate) // invalid ones are refused elsewhere
	tcpPort, _ := network.PortFrom(port, network.TCP)
	return slices.ContainsFunc(run.HostConfig.PortBindings[tcpPort], func(b network.PortBinding) bool { return !b.HostIP.IsLoopback() })
}

// exposes reports whether a request by the route open can reach what the replicas serve for the route restricted.
func exposes(open, restricted api.Route, all []api.Route) bool {
	target := pathAtReplica(restricted)
	if isRestricted(open) || open.Port != restricted.Port || !isAtOrBelow(target, pathAtReplica(open)) {
		return false
	}

	// The proxy applies a restricted path to the other routes of the name, also if a wildcard has that path.
	_, parent, _ := strings.Cut(open.Host, ".")
	protects := func(r api.Route) bool {
		coversName := r.Host == open.Host || r.Host == "*."+parent
		return isRestricted(r) && coversName && len(r.Path) > len(pathAtReplica(open)) && isAtOrBelow(target, r.Path)
	}
	return !slices.ContainsFunc(all, protects)
}

func pathAtReplica(r api.Route) string {
	if r.Strip {
		return ""
	}
	return r.Path
}

func isAtOrBelow(path, parent string) bool { return strings.HasPrefix(path+"/", parent+"/") }

// CheckRemoval returns an error if a route would lose an inherited auth or allow without some services. all are the cluster's. Routes
// of their own stack do not count: api.LabelInherits closes those instead, so that the services can go in any order.
func CheckRemoval(all []swarm.Service, isRemoved func(swarm.Service) bool) error {
	for _, removed := range all {
		if !isRemoved(removed) {
			continue
		}

		stack := removed.Spec.Labels[api.LabelStack]
		var others []swarm.ServiceSpec
		for _, other := range all {
			if isOfStack := stack != "" && other.Spec.Labels[api.LabelStack] == stack; !isOfStack && !isRemoved(other) {
				others = append(others, other.Spec)
			}
		}
		if lifted := LiftedRestrictions(removed.Spec, swarm.ServiceSpec{}, others...); len(lifted) > 0 {
			return fmt.Errorf("without service %s, %s: first remove that route, or give it its own auth= and allow=, which may be off",
				removed.Spec.Name, lifted[0])
		}
	}
	return nil
}

// LiftedRestrictions is Lifted for a change of one service. others are the cluster's other services.
func LiftedRestrictions(before, after swarm.ServiceSpec, others ...swarm.ServiceSpec) []string {
	if before.Labels[api.LabelRoutes] == after.Labels[api.LabelRoutes] {
		return nil
	}
	return Lifted(append([]swarm.ServiceSpec{before}, others...), append([]swarm.ServiceSpec{after}, others...))
}

// Lifted describes each URL that loses auth or allow when the cluster's services change: because its route no longer has them, because
// it has inherited them, or because its route is gone and an open route now leads to the same pages.
func Lifted(before, after []swarm.ServiceSpec) (texts []string) {
	oldSites, newSites := SitesOf(before...), SitesOf(after...)
	newLabels := map[string]map[string]string{} // by the names of routes
	for _, spec := range after {
		for _, route := range Of(spec) {
			newLabels[route.Name()] = spec.Labels
		}
	}

	for _, spec := range before {
		successors := sync.OnceValue(func() Table { return TableOf(successorsOf(spec, before, after)...) })
		for _, old := range Of(spec) {
			now, remains := newSites[old.Name()]
			if !remains {
				now = successors().match(old.Host, old.Path).Route
			}
			if now.Port == 0 || newSites.Awaited(now, newLabels[now.Name()]) != "" {
				continue // no request reaches a replica
			}

			was, is := oldSites.Access(old), newSites.Access(now)
			if was.Auth != "" && is.Auth == "" {
				texts = append(texts, old.URL()+" no longer asks for a password")
			}
			if was.Allow != "" && is.Allow == "" {
				texts = append(texts, old.URL()+" is no longer limited to some addresses")
			}
			isOpen := is.Auth == "" && (is.Allow == "" || is.ByName)
			if source := oldSites.Awaited(old, spec.Labels); source != "" && isOpen {
				texts = append(texts, old.URL()+" opens without the auth or allow that it had from "+source)
			}
		}
	}
	return texts
}

// successorsOf returns the services that may serve a service's pages after a change: itself, and the new ones, since it may be renamed.
func successorsOf(service swarm.ServiceSpec, before, after []swarm.ServiceSpec) (successors []swarm.ServiceSpec) {
	for _, spec := range after {
		isNew := !slices.ContainsFunc(before, func(old swarm.ServiceSpec) bool { return old.Name == spec.Name })
		if isNew || spec.Name == service.Name {
			successors = append(successors, spec)
		}
	}
	return successors
}
