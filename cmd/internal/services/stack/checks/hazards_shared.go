package checks

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/container"
)

// This file finds what a second environment of a project would have in common with the first. Such a hazard concerns both stacks, and
// only the deploy that begins to share.

// servicesOfOtherStacks returns the specs of the services that are in a stack, but not in this one.
func servicesOfOtherStacks(s *planning.State) (specs []swarm.ServiceSpec) {
	for _, service := range s.Services {
		if service.Spec.Labels[api.LabelStack] != "" && !s.Owns(service.Spec.Labels) {
			specs = append(specs, service.Spec)
		}
	}
	return specs
}

// SharedData describes the volumes and paths to which a service would write, and another stack or a service outside of stacks does.
// Two services outside of stacks may share what they like, as in a Swarm.
func SharedData(state *planning.State, wanted swarm.ServiceSpec) (hazards []Hazard) {
	for _, m := range wanted.TaskTemplate.ContainerSpec.Mounts {
		data := storage.Place{Mount: m}
		writesAlready := slices.ContainsFunc(state.OwnServices(), func(own swarm.Service) bool { return writesToAllOf(own.Spec, data) })
		isNamedAfterService := strings.Contains(m.Source, ".Service.") // in a template
		if !writesData(m) || writesAlready || isNamedAfterService {
			continue
		}

		var stacks []string
		for _, service := range state.Services {
			other := service.Spec
			isElsewhere := data.IsHostLocal() && areOnDifferentHosts(wanted, other)
			if state.Owns(other.Labels) || other.Name == wanted.Name || isElsewhere || !writesToPartOf(other, data) {
				continue
			}
			if stack := other.Labels[api.LabelStack]; stack != "" {
				stacks = append(stacks, stack)
				continue
			}
			text := fmt.Sprintf("%s would write to %s, as service %s does: for separate data, use another name or path. "+
				"If the stack replaces that service, first remove it", wanted.Name, data, other.Name)
			hazards = append(hazards, Hazard{Text: text, Stacks: []string{state.Name}})
		}
		if stacks = xslices.SortedUnique(stacks); len(stacks) > 0 {
			text := fmt.Sprintf("%s would write to %s, as stack %s does: for separate data, take its name or path from a variable. "+
				"If the project was renamed, first remove its old stack", wanted.Name, data, strings.Join(stacks, " and "))
			hazards = append(hazards, Hazard{Text: text, Stacks: append(stacks, state.Name)})
		}
	}
	return hazards
}

func writesToAllOf(spec swarm.ServiceSpec, data storage.Place) bool {
	return slices.ContainsFunc(spec.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool {
		_, isWithin := storage.CutDir(data.Location(), storage.Place{Mount: m}.Location())
		return writesData(m) && isWithin
	})
}

func writesToPartOf(spec swarm.ServiceSpec, data storage.Place) bool {
	writesThere := func(m mount.Mount) bool { return writesData(m) && data.OverlapsMount(m) }
	return slices.ContainsFunc(spec.TaskTemplate.ContainerSpec.Mounts, writesThere)
}

func writesData(m mount.Mount) bool {
	return !m.ReadOnly && storage.Place{Mount: m}.IsPersistent() && !container.IsSystemPath(m.Source)
}

func areOnDifferentHosts(a, b swarm.ServiceSpec) bool {
	first, second := volumebinding.PinnedHost(a), volumebinding.PinnedHost(b)
	return first != "" && second != "" && first != second
}

// namesBackend matches the variables that say where an application keeps its data.
var namesBackend = regexp.MustCompile(`(?i)BUCKET|(DATABASE|DB|REDIS|MONGO|MONGODB|AMQP|BROKER|POSTGRES|MYSQL)_(URL|URI|HOST)$`)

// sharedValues describes the credentials and back ends that a service takes from a local env_file, and that its namesake in another
// stack has too. That happens with env_file: .env, which --env-file does not replace.
func sharedValues(state *planning.State, wanted swarm.ServiceSpec, localNames []string) (hazards []Hazard) {
	values := environmentOf(wanted)
	var present map[string]string
	if running := state.Service(wanted.Name); running != nil {
		present = environmentOf(running.Spec)
	}

	for _, other := range servicesOfOtherStacks(state) {
		if composeNameOf(other) != composeNameOf(wanted) || api.IsTemporary(other.Labels) {
			continue
		}

		theirs := environmentOf(other)
		var shared []string
		for _, name := range localNames {
			value := values[name]
			isForeign := api.LooksSecret(name, value) || (namesBackend.MatchString(name) && strings.Contains(value, "."))
			if isForeign && value != "" && value == theirs[name] && value != present[name] {
				shared = append(shared, name)
			}
		}
		if len(shared) > 0 {
			stack := other.Labels[api.LabelStack]
			text := fmt.Sprintf("%s gets the same %s as stack %s, from an env_file on this machine: store its own with minictl env set -p %s",
				wanted.Name, strings.Join(shared, ", "), stack, state.Name)
			hazards = append(hazards, Hazard{Text: text, Stacks: []string{stack, state.Name}})
		}
	}
	return hazards
}

// composeNameOf returns a service's name without its stack's.
func composeNameOf(spec swarm.ServiceSpec) string {
	return strings.TrimPrefix(spec.Name, spec.Labels[api.LabelStack]+"_")
}
