package stack

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// conflicts lists the networks and other services that are in a release's way. unwanted are those that its plan removes.
func conflicts(s *clusterState, r *api.ReleaseSpec, unwanted []string) (out []string) {
	for _, want := range r.Services {
		for _, on := range want.Spec.TaskTemplate.Networks {
			if n := s.network(on.Target); n != nil && n.Refusal(&want.Spec) != "" {
				out = append(out, n.Refusal(&want.Spec))
			}
		}

		name, wants := want.Spec.Name, claimsOf(want.Spec)
		for _, there := range s.services {
			other, own, spec := there.Spec.Name, s.owns(there.Spec.Labels), s.withNetworkNames(there.Spec)
			switch {
			case other == name && !own:
				out = append(out, fmt.Sprintf("service %s exists, and is not of this stack: choose another name with -p", name))
				continue
			case other == name, slices.Contains(unwanted, other):
				continue
			case r.Service(other) != nil:
				spec = withoutPorts(spec, portsOf(spec)) // the plan frees them
			}

			for _, c := range contested(claimsOf(spec), wants) {
				text := fmt.Sprintf("%s of %s is %s by the service %s", c.what, name, c.verb, other)
				if own {
					text = fmt.Sprintf("%s of %s is still %s by %s: add --prune if that service is to go, or else deploy once with neither having it",
						c.what, name, c.verb, other)
				}
				out = append(out, text)
			}
		}
	}
	return append(out, routeConflicts(s, r, unwanted)...)
}

// resource is a network, a secret or a config.
type resource struct{ kind, name string }

// resourcesOf returns what a spec refers to by name.
func resourcesOf(spec swarm.ServiceSpec) (out []resource) {
	for _, n := range spec.TaskTemplate.Networks {
		out = append(out, resource{"network", n.Target})
	}
	for _, r := range spec.TaskTemplate.ContainerSpec.Secrets {
		out = append(out, resource{"secret", r.SecretName})
	}
	for _, name := range routing.Secrets(spec) {
		out = append(out, resource{"secret", name})
	}
	for _, r := range spec.TaskTemplate.ContainerSpec.Configs {
		out = append(out, resource{"config", r.ConfigName})
	}
	return out
}

// lacking lists what a release refers to and does not exist.
func lacking(s *clusterState, r *api.ReleaseSpec) (out []string) {
	for _, v := range r.Services {
		for _, need := range resourcesOf(v.Spec) {
			exists := map[string]bool{
				"network": s.network(need.name) != nil, "secret": idOf(s.secrets, need.name) != "", "config": idOf(s.configs, need.name) != "",
			}
			if !exists[need.kind] {
				out = append(out, fmt.Sprintf("%s %s of %s has been removed: create it again, or deploy the files", need.kind, need.name, v.Spec.Name))
			}
		}
	}
	return out
}
