package orchestrate

import (
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// router tells tasks on which ports the proxies reach them.
type router struct {
	draft *draft

	edgeNetwork string
	ports       map[string]map[string]uint16 // those of routes, by the label's text
}

// route gives a service's live tasks the ports of its routes.
//
// A task that an update is to replace keeps the port that it had for a route, because the new one may belong to the new image.
func (rt *router) route(s *object.Service, tasks []*object.Task) {
	ports := rt.routedPorts(s)
	if len(ports) > 0 && rt.edgeNetwork == "" {
		return
	}

	for _, t := range tasks {
		if !live(t) {
			continue
		}

		var want object.Routed
		if len(ports) > 0 && object.ForeignNetwork(t.Spec, t.Options) == "" {
			want = object.Routed{Network: rt.edgeNetwork, Ports: ports}
		}
		if want.Network != "" && !want.Equal(t.Routed) && rt.draft.outdated(s, t) {
			want.Ports = maps.Clone(ports)
			for route, port := range t.Routed.Ports {
				if ports[route] != 0 {
					want.Ports[route] = port
				}
			}
		}

		if !want.Equal(t.Routed) {
			t.Routed = want
			rt.draft.changed = true
		}
	}
}

// routedPorts returns the ports of a service's routes, by host and path.
func (rt *router) routedPorts(s *object.Service) map[string]uint16 {
	ports, known := rt.ports[s.Spec.Labels[api.LabelRoutes]]
	if known {
		return ports
	}

	ports = map[string]uint16{}
	routes, _ := api.Routes(s.Spec.Labels) // the API refuses bad ones
	for _, r := range routes {
		if r.Port != 0 {
			ports[r.Host+r.Path] = r.Port
		}
	}

	rt.ports[s.Spec.Labels[api.LabelRoutes]] = ports
	return ports
}

// hasVisitors reports whether the service has an HTTP route or an ingress port.
func (rt *router) hasVisitors(s *object.Service) bool {
	isOnAllHosts := func(port api.ServicePort) bool { return port.PublishMode != swarm.PortConfigPublishModeHost }
	return len(rt.routedPorts(s)) > 0 || slices.ContainsFunc(s.Endpoint.Ports, isOnAllHosts)
}
