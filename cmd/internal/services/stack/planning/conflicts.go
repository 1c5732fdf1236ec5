package planning

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// Conflicts returns a message for each clash between a release (the services that a deploy wants) and the cluster's
// networks and other services. toRemove names the services that the deploy removes, which are therefore not in the way.
func Conflicts(state *State, release *api.ReleaseSpec, toRemove []string) []string {
	var messages []string
	holders := resourceHolders(state, release, toRemove)
	for _, desired := range release.Services {
		messages = append(messages, networkConflicts(state, desired.Spec)...)
		messages = append(messages, serviceConflicts(state, desired.Spec, holders)...)
	}
	return append(messages, routeConflicts(state, release, toRemove)...)
}

// networkConflicts returns a message for each existing network that a service wants, but cannot be attached to.
func networkConflicts(state *State, desired swarm.ServiceSpec) []string {
	var messages []string
	for _, attachment := range desired.TaskTemplate.Networks {
		n := state.network(attachment.Target)
		if n == nil {
			continue
		}
		if refusal := n.Refusal(&desired); refusal != "" {
			messages = append(messages, refusal)
		}
	}
	return messages
}

// resourceHolder is an existing service with one of its exclusive resources.
type resourceHolder struct {
	service   string
	isInStack bool
	resource  exclusiveResource
}

// resourceHolders returns the services that can be in a release's way, by the names of their resources.
func resourceHolders(state *State, release *api.ReleaseSpec, toRemove []string) map[string][]resourceHolder {
	holders := map[string][]resourceHolder{}
	for _, service := range state.Services {
		spec := state.WithNetworkNames(service.Spec)
		if slices.Contains(toRemove, spec.Name) {
			continue
		}
		if release.Service(spec.Name) != nil {
			// A port can move between two services of the release, because the rollout frees the port first.
			spec.EndpointSpec = nil
		}
		for name, resource := range newResourceSet(exclusiveResourcesOf(spec)) {
			holders[name] = append(holders[name], resourceHolder{service: spec.Name, isInStack: state.Owns(spec.Labels), resource: resource})
		}
	}
	return holders
}

// serviceConflicts returns a message for each name, port or address that one service of a release wants, and that
// another service has.
func serviceConflicts(state *State, desired swarm.ServiceSpec, holders map[string][]resourceHolder) []string {
	var messages []string
	if namesake := state.Service(desired.Name); namesake != nil && !state.Owns(namesake.Spec.Labels) {
		messages = append(messages, fmt.Sprintf("service %s exists, and is not of this stack: choose another name with -p", desired.Name))
	}

	for _, wanted := range exclusiveResourcesOf(desired) {
		for _, holder := range holders[wanted.name] {
			if holder.service == desired.Name || !holder.resource.excludes(wanted) {
				continue
			}
			format := "%s of %s is %s by the service %s"
			if holder.isInStack {
				format = "%s of %s is still %s by %s: add --prune if that service is to go, or else deploy once with neither having it"
			}
			messages = append(messages, fmt.Sprintf(format, wanted.name, desired.Name, wanted.usage, holder.service))
		}
	}
	return messages
}

// routeConflicts returns a message for each route of a release that is invalid, or that would clash with another service after the
// deploy.
func routeConflicts(state *State, release *api.ReleaseSpec, toRemove []string) []string {
	// Start with the services that the deploy leaves as they are. Each service of the release is added after its own
	// check, so that a clash within the release is reported once.
	var others []swarm.ServiceSpec
	for _, service := range state.Services {
		if release.Service(service.Spec.Name) == nil && !slices.Contains(toRemove, service.Spec.Name) {
			others = append(others, service.Spec)
		}
	}

	var messages []string
	for _, desired := range release.Services {
		if err := routing.Check(desired.Spec); err != nil {
			messages = append(messages, fmt.Sprintf("service %s: %v", desired.Spec.Name, err))
		}

		for _, conflict := range routing.Conflicts(desired.Spec, others) {
			switch {
			case release.Service(conflict.Other) != nil:
				messages = append(messages, conflict.InOneFile(desired.Spec.Name))
			case state.Owns(state.Service(conflict.Other).Spec.Labels):
				// The other service is in the stack but not in the release, as after a rename.
				messages = append(messages, conflict.Text+"\nOr add --prune, which removes "+conflict.Other)
			default:
				messages = append(messages, conflict.Text)
			}
		}
		others = append(others, desired.Spec)
	}
	return messages
}
