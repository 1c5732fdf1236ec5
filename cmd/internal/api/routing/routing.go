// Package routing holds the rules for routes that daemon and client share: how files write routes, which routes conflict, and how a
// conflict is resolved.
package routing

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Ports are the ports on which the hosts answer for routes.
var Ports = []uint32{80, 443}

// LabelFrom in a request names, separated by spaces, the services that give up any routes that conflict with the
// service being written. The label is not stored.
const LabelFrom = api.LabelRoutes + "-from"

// Of returns a service's valid routes.
func Of(spec swarm.ServiceSpec) []api.Route {
	routes, _ := api.Routes(spec.Labels) // Check reports the error
	return routes
}

// With returns a spec with other routes. The result shares everything but its labels with the argument.
func With(spec swarm.ServiceSpec, routes []api.Route) swarm.ServiceSpec {
	labels := map[string]string{}
	maps.Copy(labels, spec.Labels)
	labels[api.LabelRoutes] = api.RoutesLabel(routes)
	if len(routes) == 0 {
		delete(labels, api.LabelRoutes)
	}

	spec.Labels = labels
	return spec
}

// Secrets names the secrets that a service's routes take their certificates and passwords from.
func Secrets(spec swarm.ServiceSpec) []string {
	return namesIn(spec, func(r api.Route) []string { return append(r.Secrets(), r.Auth) })
}

// PasswordSecrets names the secrets that a service's routes take their passwords from.
func PasswordSecrets(spec swarm.ServiceSpec) []string {
	return namesIn(spec, func(r api.Route) []string { return []string{r.Auth} })
}

// Configs names the configs that a service's routes take their error pages from.
func Configs(spec swarm.ServiceSpec) []string {
	return namesIn(spec, func(r api.Route) []string { return []string{r.ErrorPage} })
}

// namesIn collects names from a service's routes. The result is sorted, and has no empty or repeated name.
func namesIn(spec swarm.ServiceSpec, namesOf func(api.Route) []string) (names []string) {
	for _, r := range Of(spec) {
		names = append(names, namesOf(r)...)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	slices.Sort(names)
	return slices.Compact(names)
}

// Check refuses routes that are invalid, or that no request could follow to this service.
func Check(spec swarm.ServiceSpec) error {
	routes, err := api.Routes(spec.Labels)
	if err != nil || len(routes) == 0 {
		return err
	}
	if api.IsJob(spec) || api.Scheduled(&spec) {
		return fmt.Errorf("a job runs to its end and serves no requests: remove the route %s, or make it a replicated or global service",
			routes[0])
	}

	i := slices.IndexFunc(routes, func(r api.Route) bool { return r.Port != 0 })
	run, _ := api.RunOptionsOf(spec.TaskTemplate) // invalid ones are refused elsewhere
	mode := string(run.HostConfig.NetworkMode)
	onHost := func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost }

	switch {
	case i < 0: // all routes are redirects, which reach no replica
	case mode == network.NetworkHost || slices.ContainsFunc(spec.TaskTemplate.Networks, onHost):
		return fmt.Errorf("the route %s cannot reach a replica on its host's own network: take the service off that, or remove the route",
			routes[i])
	case mode == network.NetworkNone:
		return fmt.Errorf("the route %s cannot reach a replica without a network: remove the network mode none, or the route", routes[i])
	case strings.Contains(mode, ":"):
		return fmt.Errorf("its network belongs to %s: give the route %s to that", mode, routes[i])
	}
	return nil
}

// EdgePort returns one of Ports that a service publishes in a mode, or 0.
func EdgePort(spec swarm.ServiceSpec, mode swarm.PortConfigPublishMode) uint32 {
	return edgePortConfig(spec, mode).PublishedPort
}

func edgePortConfig(spec swarm.ServiceSpec, mode swarm.PortConfigPublishMode) swarm.PortConfig {
	if spec.EndpointSpec == nil {
		return swarm.PortConfig{}
	}

	for _, p := range spec.EndpointSpec.Ports {
		inMode := p.PublishMode == mode || (p.PublishMode == "" && mode == swarm.PortConfigPublishModeIngress)
		if inMode && (p.Protocol == "" || p.Protocol == network.TCP) && slices.Contains(Ports, p.PublishedPort) {
			return p
		}
	}
	return swarm.PortConfig{}
}
