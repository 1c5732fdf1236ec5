package planning

import (
	"maps"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// lifecycleLabels returns the service labels that say how unhealthy replicas are treated, and how replicas are updated.
func lifecycleLabels() []string {
	return []string{api.LabelRestartUnhealthy, api.LabelDefaultOrder, api.LabelSwitchRoutes}
}

// FillInLabels adds the labels that minictl deploy sets, and that another user of the API may leave out. A service keeps its values.
func FillInLabels(state *State, release *api.ReleaseSpec) {
	for _, service := range release.Services {
		spec := service.Spec
		containerLabels := spec.TaskTemplate.ContainerSpec.Labels
		present := swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{}}}
		if current := state.Service(spec.Name); current != nil {
			present = current.Spec
		}

		if containerLabels != nil && len(api.DockerMounts(spec)) > 0 {
			addMissingLabels(containerLabels, present.TaskTemplate.ContainerSpec.Labels, api.LabelDockerSocket)
		}
		if replica.RulesOfContainer(containerLabels).RunsOnWhenUnhealthy && !api.IsJob(spec) && spec.Labels[api.LabelRestartUnhealthy] == "" {
			addMissingLabels(spec.Labels, present.Labels, lifecycleLabels()...)
			if spec.Labels[api.LabelRestartUnhealthy] == "" {
				spec.Labels[api.LabelRestartUnhealthy] = api.DefaultRestartUnhealthy.String()
			}
		}
	}
}

// LabelInheritingRoutes sets api.LabelInherits on the services of a release. The stack's other services count, unless they are removed.
func LabelInheritingRoutes(state *State, release *api.ReleaseSpec, toRemove []string) {
	sites := routing.SitesOf(SpecsOf(withUntouchedServices(state, *release, toRemove, &api.ReleaseSpec{}))...)
	for _, service := range release.Services {
		delete(service.Spec.Labels, api.LabelInherits)
		if value := sites.InheritsLabel(service.Spec); value != "" {
			service.Spec.Labels[api.LabelInherits] = value
		}
	}
}

func addMissingLabels(labels, source map[string]string, keys ...string) {
	for _, key := range keys {
		if labels[key] == "" && source[key] != "" {
			labels[key] = source[key]
		}
	}
}

// changesTo is diff from a service's present spec to a desired one. For a one-shot service that has done its work, the lifecycle labels
// alone are no change: they mean nothing until its next run, and a deploy or a rollback treats a changed one-shot as another version.
func (s *State) changesTo(current *swarm.Service, desired swarm.ServiceSpec) []string {
	present := s.WithNetworkNames(current.Spec)
	if s.IsOneShot(api.ReleaseService{Spec: desired}) {
		present.Labels = maps.Clone(present.Labels)
		desired.Labels = maps.Clone(desired.Labels)
		for _, key := range lifecycleLabels() {
			delete(present.Labels, key)
			delete(desired.Labels, key)
		}
	}
	return diff(present, desired)
}
