package planning

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
)

// This file applies api.DeployLimits: compose up's --no-recreate and --no-start.

// WithExistingSpecs returns a copy of release in which each service that exists has its present spec. As in compose, such a
// service is still started and scaled. previous is the last successful release, or nil.
func WithExistingSpecs(state *State, release api.ReleaseSpec, previous *api.ReleaseSpec) *api.ReleaseSpec {
	existing := withUntouchedServices(state, api.ReleaseSpec{}, nil, previous)

	release.Services = slices.Clone(release.Services)
	for i, desired := range release.Services {
		current := existing.Service(desired.Spec.Name)
		if current == nil {
			continue
		}
		spec := api.CloneSpec(current.Spec)
		if modeOf(spec) == modeOf(desired.Spec) {
			spec.Mode = desired.Spec.Mode
		}
		release.Services[i].Spec = spec
	}
	return &release
}

// LeaveStopped changes the plan so that it starts no service. The release does not record that, so a rollback to it stops nothing.
func (p Plan) LeaveStopped(state *State) {
	for i := range p {
		st := &p[i]
		if !state.startsService(st) {
			continue
		}

		st.ReleaseService = asStopped(st.ReleaseService)
		st.DefersStart = true
		st.Reasons = slices.DeleteFunc(st.Reasons, func(reason string) bool { return reason == reasonStarts })
		if st.Action == update && len(st.Reasons) == 0 && !state.forcesRestart(st) {
			st.Action = keep
		}
	}
}

// startsService reports whether a step starts a service, or replaces its replicas.
func (s *State) startsService(st *Step) bool {
	if st.Action == update {
		return st.ReplacesContainers || s.onlyStartsStoppedService(st) || s.forcesRestart(st)
	}
	return st.Action != keep && st.Action != remove
}

// forcesRestart reports whether the step for an existing service counts ForceUpdate up.
func (s *State) forcesRestart(st *Step) bool {
	return st.Spec.TaskTemplate.ForceUpdate != s.Service(st.Spec.Name).Spec.TaskTemplate.ForceUpdate
}
