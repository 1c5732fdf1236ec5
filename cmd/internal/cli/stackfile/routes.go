package stackfile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/go-connections/nat"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// Routes returns those of the services' x-routes, which the loader passes over, and of their label, by the services' names in a stack.
// Of each, the last file's counts.
func (s *Stack) Routes(stack string) (map[string][]api.Route, error) {
	type written struct {
		path, label string
		value       any
	}

	services := map[string]written{}
	for _, n := range s.find("services.*.deploy.labels.*") {
		label, has := n.text(), n.key == api.LabelRoutes
		if n.listed() {
			label, has = strings.CutPrefix(label, api.LabelRoutes+"=")
		}
		if has {
			services[n.parent.parent.parent.key] = written{path: n.parent.path, label: label}
		}
	}
	for _, n := range s.find("services.*." + routing.Key) {
		services[n.parent.key] = written{n.path, services[n.parent.key].label, n.value}
	}

	out := map[string][]api.Route{}
	for _, name := range slices.Sorted(maps.Keys(services)) {
		w := services[name]
		routes, err := routing.Read(w.value, w.label)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", w.path, err)
		}

		routing.RenameSecrets(routes, func(key string) string { return s.nameInCluster(stack, "secrets", key) })
		routing.RenameConfigs(routes, func(key string) string { return s.nameInCluster(stack, "configs", key) })
		out[stack+"_"+name] = routes
	}
	return out, nil
}

// Edges returns all services by their names in a stack, with what can be in a route's way: their mode, and the ports that routes need.
func (s *Stack) Edges(stack string) map[string]swarm.ServiceSpec {
	out := map[string]swarm.ServiceSpec{}
	for _, n := range s.find("services.*") {
		name := stack + "_" + n.key
		spec, known := out[name]
		if !known {
			spec.Name, spec.EndpointSpec = name, &swarm.EndpointSpec{}
		}

		if mode := n.textAt("deploy.mode"); strings.HasSuffix(mode, "-job") {
			spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
		} else if mode != "" {
			spec.Mode.ReplicatedJob = nil
		}
		for _, p := range n.find("ports.*") {
			spec.EndpointSpec.Ports = append(spec.EndpointSpec.Ports, edgePorts(p)...)
		}
		out[name] = spec
	}
	return out
}

// edgePorts returns those of routing.Ports that an item of ports publishes.
func edgePorts(n node) (out []swarm.PortConfig) {
	add := func(published, protocol, mode string) {
		for _, port := range routing.Ports {
			if published == fmt.Sprint(port) {
				out = append(out, swarm.PortConfig{
					PublishedPort: port, Protocol: network.IPProtocol(protocol), PublishMode: swarm.PortConfigPublishMode(mode),
				})
			}
		}
	}

	short, _ := nat.ParsePortSpec(n.text()) // the deploy says what is wrong with it
	for _, p := range short {
		add(p.Binding.HostPort, p.Port.Proto(), "")
	}
	for _, p := range n.find("published") {
		add(fmt.Sprint(p.value), n.textAt("protocol"), n.textAt("mode"))
	}
	return out
}

// nameInCluster returns the name that the loader gives a secret or config. One that the files lack is the cluster's.
func (s *Stack) nameInCluster(stack, section, key string) (name string) {
	for _, n := range s.find(section + ".*") {
		if n.key == key {
			name = objectName(stack, n)
		}
	}
	return cmp.Or(name, key)
}

// UsesRoutesKey reports whether a service has x-routes.
func (s *Stack) UsesRoutesKey() bool { return len(s.find("services.*."+routing.Key)) > 0 }

func likeRoutes(n node) bool { return routing.Resembles(n.key) }

func misspeltRoutes(n node) bool { return likeRoutes(n) && len(n.parent.find(routing.Key)) == 0 }

// routesOfNobody passes over a key at the top that only holds an anchor for services.
func (s *Stack) routesOfNobody(n node) bool { return likeRoutes(n) && !s.UsesRoutesKey() }

// SetsPace reports whether the files give a service, by its name in a stack, a parallelism or a delay for its updates.
func (s *Stack) SetsPace(stack, service string) bool {
	return slices.ContainsFunc(s.find("services.*.deploy.update_config.parallelism|delay"), func(n node) bool {
		return stack+"_"+n.parent.parent.parent.key == service
	})
}
