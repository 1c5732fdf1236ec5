package planning

import (
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// A deploy can move a route from one service, the donor, to another, the recipient. This file plans that handover, so that the donor
// keeps serving the route until the recipient is ready wherever that is possible.

// HasRoutes reports whether a service declares routes.
func HasRoutes(spec swarm.ServiceSpec) bool { return spec.Labels[api.LabelRoutes] != "" }

// losesRoutesTo reports whether donor must give up or change some of its routes to make way for recipient.
func losesRoutesTo(donor, recipient swarm.ServiceSpec) bool {
	keptRoutes := routing.RoutesKept(donor, recipient)
	return !slices.Equal(keptRoutes, routing.Of(donor))
}

// newlyRoutedServices returns the names of the services to which a release gives their first route.
func (s *State) newlyRoutedServices(release *api.ReleaseSpec) (names []string) {
	for _, desired := range release.Services {
		current := s.Service(desired.Spec.Name)
		hadRoutes := current != nil && HasRoutes(current.Spec)
		if HasRoutes(desired.Spec) && !hadRoutes {
			names = append(names, desired.Spec.Name)
		}
	}
	return names
}

// proxyPorts returns the ports that the proxy listens on.
func proxyPorts() (ports []exclusiveResource) {
	for _, port := range routing.Ports {
		ports = append(ports, exclusiveResource{name: portName(swarm.PortConfig{PublishedPort: port, Protocol: network.TCP})})
	}
	return ports
}

// planRouteHandover marks the step's service as a donor if its current routes are in the way of another service of the
// release. It also tells the user which routes move.
func (st *Step) planRouteHandover(current swarm.ServiceSpec, release *api.ReleaseSpec) {
	if st.IsUnchanged() || !HasRoutes(current) {
		return
	}

	currentRoutes := routing.Of(current)
	for _, recipient := range release.Services {
		if recipient.Spec.Name == current.Name || !losesRoutesTo(current, recipient.Spec) {
			continue
		}

		st.HandsOverRoutes = true
		for _, route := range routing.Of(recipient.Spec) {
			if slices.ContainsFunc(currentRoutes, func(other api.Route) bool { return other.Name() == route.Name() }) {
				st.Reasons = append(st.Reasons, "route "+route.URL()+" passes to "+recipient.Spec.Name)
			}
		}
	}
}

// addRouteHandoverDependencies makes each donor's step wait until the donor's recipients are healthy. Until then, the
// donor keeps its routes and its replicas. For donors that the plan removes, see routeHandoverSteps.
func (p Plan) addRouteHandoverDependencies(state *State) {
	for i := range p {
		donor := &p[i]
		if !donor.HandsOverRoutes || donor.Action == remove {
			continue
		}

		current := state.WithNetworkNames(state.Service(donor.Spec.Name).Spec)
		for _, recipient := range p {
			if recipient.Action == remove || !losesRoutesTo(current, recipient.Spec) {
				continue
			}

			dependsOnDonor := p.dependsOn(recipient.Spec.Name, current.Name, map[string]bool{})
			needsDonorResource := takeoverReason(current, newResourceSet(state.acquiredResources(recipient.Spec))) != ""
			if recipient.HandsOverRoutes || dependsOnDonor || needsDonorResource {
				// The recipient may have to wait for the donor, so the two could wait for each other forever.
				continue
			}

			dependency := api.Dependency{Service: recipient.Spec.Name, Condition: api.ConditionHealthy, Required: true}
			donor.DependsOn = append(slices.Clip(donor.DependsOn), dependency)
		}
	}
}

// dependsOn reports whether service is target, or depends on target directly or indirectly. visited guards against cycles.
func (p Plan) dependsOn(service, target string, visited map[string]bool) bool {
	if service == target {
		return true
	}
	st := p.Step(service)
	if st == nil || visited[service] {
		return false
	}

	visited[service] = true
	return slices.ContainsFunc(st.DependsOn, func(dependency api.Dependency) bool {
		return p.dependsOn(dependency.Service, target, visited)
	})
}

// RouteHandoverSteps handles a donor that is to be removed at the end of the rollout. If a recipient has become ready,
// it returns one update, which takes that recipient's routes away from the donor. Otherwise it returns no steps.
func (r *Rollout) RouteHandoverSteps(donor swarm.ServiceSpec) []Step {
	for _, recipient := range r.Services {
		if recipient.Done && losesRoutesTo(donor, recipient.Spec) {
			keptRoutes := routing.RoutesKept(donor, recipient.Spec)
			return []Step{{Action: update, ReleaseService: api.ReleaseService{Spec: routing.With(donor, keptRoutes)}}}
		}
	}
	return nil
}

// RouteDonors returns the names of the services that hand routes over to other services.
func (p Plan) RouteDonors() []string {
	var names []string
	for _, st := range p {
		if st.HandsOverRoutes {
			names = append(names, st.Spec.Name)
		}
	}
	return names
}
