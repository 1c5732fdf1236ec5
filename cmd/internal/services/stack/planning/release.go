package planning

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// This file has operations on the spec of a release: the list of services that make up one version of a stack.

// sameRelease reports whether two releases are equal, ignoring the order of their services and the machine that deployed
// them. It returns false if either release is nil.
func sameRelease(a, b *api.ReleaseSpec) bool {
	if a == nil || b == nil {
		return false
	}
	sameSchedules := a.Schedules == nil || b.Schedules == nil || slices.Equal(a.Schedules, b.Schedules) // nil is unknown
	return sameSchedules && canonicalJSON(*a) == canonicalJSON(*b)
}

// canonicalJSON encodes the parts of a release that sameRelease compares.
func canonicalJSON(release api.ReleaseSpec) string {
	release.StackSite = api.StackSite{Home: release.Home, Folder: release.Folder}
	release.Schedules = nil
	release.Files = api.SealedSource{} // An edited comment makes no new release; see UpdateFiles.
	release.Images = nil               // The images follow from the services.
	release.Services = slices.SortedFunc(slices.Values(release.Services), func(a, b api.ReleaseService) int {
		return cmp.Compare(a.Spec.Name, b.Spec.Name)
	})
	for i := range release.Services {
		release.Services[i].PinFollowsData = false // It changes no service; see updateCurrentPins.
	}

	encoded, _ := json.Marshal(release) // API types always encode.
	return string(encoded)
}

// withUntouchedServices returns a copy of release that also has the stack's services which the deploy neither lists nor
// removes: services that are no longer in the compose file, and services that the command has not selected. Without
// them, a later rollback to this release would remove them. previous is the last successful release, or nil.
func withUntouchedServices(state *State, release api.ReleaseSpec, toRemove []string, previous *api.ReleaseSpec) *api.ReleaseSpec {
	release.Services = slices.Clone(release.Services)
	for _, service := range state.RunningRelease().Services {
		name := service.Spec.Name
		if release.Service(name) != nil || slices.Contains(toRemove, name) {
			continue
		}

		// The service may be stopped now, but a rollback to this release must not stop it again.
		service.Spec = api.CloneSpec(service.Spec)
		delete(service.Spec.Labels, api.LabelStopped)

		if recorded := previous.Service(name); recorded != nil {
			// Only releases record these. The service itself does not.
			service.DependsOn = recorded.DependsOn
			service.HasGivenConstraints = recorded.HasGivenConstraints
			service.PinFollowsData = recorded.PinFollowsData
			if len(diff(service.Spec, recorded.Spec)) == 0 {
				// The recorded spec lacks the defaults that the daemon has added, which sameRelease would take for changes.
				service.Spec = recorded.Spec
			}
		}
		release.Services = append(release.Services, service)
	}

	release.Services = inDependencyOrder(&release)
	return &release
}

// ChangedServices returns the names of a release's services that have been changed, stopped or removed since.
func ChangedServices(state *State, release *api.ReleaseSpec) (names []string) {
	present := withUntouchedServices(state, api.ReleaseSpec{}, nil, release)
	for _, recorded := range release.Services {
		name := recorded.Spec.Name
		service := present.Service(name)
		isStopped := service != nil && state.Service(name).Spec.Labels[api.LabelStopped] != "" // a deploy would start it
		if service == nil || isStopped || len(diff(service.Spec, recorded.Spec)) > 0 {
			names = append(names, name)
		}
	}
	return names
}

// completeSite makes a release's site describe exactly the release's services. The stack's present site supplies the times of the images
// that stay, and the attributes of the services that keep their specs.
func completeSite(release *api.ReleaseSpec, present api.StackSite, keepsSpec func(service string) bool) {
	sent := release.StackSite
	release.TagTimes = map[string]time.Time{}
	release.GivenAttributes = map[string]api.GivenAttributes{}
	for _, service := range release.Services {
		for _, site := range []api.StackSite{present, sent} {
			tagged, isKnown := site.TagTimes[service.Image()]
			if isKnown && !tagged.Before(release.TagTimes[service.Image()]) {
				release.TagTimes[service.Image()] = tagged
			}
		}

		name := service.Spec.Name
		given := sent.GivenAttributes[name]
		if keepsSpec(name) {
			given = present.GivenAttributes[name]
		}
		if len(given) > 0 {
			release.GivenAttributes[name] = given
		}
	}
}

// inDependencyOrder returns a release's services, each after the services that it depends on.
func inDependencyOrder(release *api.ReleaseSpec) []api.ReleaseService {
	var sorted []api.ReleaseService
	visited := map[string]bool{}

	var visit func(name string)
	visit = func(name string) {
		service := release.Service(name)
		if service == nil || visited[name] {
			return
		}

		visited[name] = true
		for _, dependency := range service.DependsOn {
			visit(dependency.Service)
		}
		sorted = append(sorted, *service)
	}

	for _, service := range release.Services {
		visit(service.Spec.Name)
	}
	return sorted
}

// missingServices returns the names of the services that are in oldRelease but not in newRelease.
func missingServices(oldRelease, newRelease *api.ReleaseSpec) []string {
	var names []string
	for _, service := range oldRelease.Services {
		if newRelease.Service(service.Spec.Name) == nil {
			names = append(names, service.Spec.Name)
		}
	}
	return names
}

// IsMalformed reports whether a decoded service has a nil pointer where this package relies on a value.
func IsMalformed(service api.ReleaseService) bool {
	containerSpec := service.Spec.TaskTemplate.ContainerSpec
	return containerSpec == nil || slices.Contains(containerSpec.Secrets, nil) || slices.Contains(containerSpec.Configs, nil)
}

// SpecsOf returns the specs of a release's services.
func SpecsOf(release *api.ReleaseSpec) (specs []swarm.ServiceSpec) {
	for _, service := range release.Services {
		specs = append(specs, service.Spec)
	}
	return specs
}

// EnvironmentOf returns a service's variables by name.
func EnvironmentOf(spec swarm.ServiceSpec) map[string]string {
	values := map[string]string{}
	for _, variable := range spec.TaskTemplate.ContainerSpec.Env {
		name, value, _ := strings.Cut(variable, "=")
		values[name] = value
	}
	return values
}
