package planning

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// A release says which files belong in the volumes that stand for relative mounts; see api/projectfiles.go.

// EditedVolumes returns the volumes for which the plan asks for other files.
func (p Plan) EditedVolumes(state *State) (volumes []string) {
	for _, st := range p {
		var before map[string]api.VolumeFiles
		if current := state.Service(st.Spec.Name); current != nil {
			before = api.VolumeFilesOf(current.Spec.TaskTemplate.ContainerSpec)
		}
		for volume, files := range api.VolumeFilesOf(st.Spec.TaskTemplate.ContainerSpec) {
			if !files.Equal(before[volume]) {
				volumes = append(volumes, volume)
			}
		}
	}
	return xslices.SortedUnique(volumes)
}

// hasEditedFilesOf reports whether a step that has begun asks for other files in one of a service's volumes.
func (r *Rollout) hasEditedFilesOf(service api.ReleaseService) bool {
	own := api.VolumeFilesOf(service.Spec.TaskTemplate.ContainerSpec)
	return slices.ContainsFunc(r.Services, func(progress *StepProgress) bool {
		for volume, files := range api.VolumeFilesOf(progress.Spec.TaskTemplate.ContainerSpec) {
			if ownFiles, isShared := own[volume]; isShared && progress.Begun && !files.Equal(ownFiles) {
				return true
			}
		}
		return false
	})
}

// withPresentFiles returns a copy of a release that asks for the same files in some volumes as the stack's services do now.
func withPresentFiles(state *State, release api.ReleaseSpec, volumes []string) *api.ReleaseSpec {
	release.Services = slices.Clone(release.Services)
	for volume, files := range api.VolumeFilesOfAll(state.OwnServices()) {
		if !slices.Contains(volumes, volume) {
			continue
		}
		for i := range release.Services {
			spec := api.CloneSpec(release.Services[i].Spec)
			api.SetVolumeFiles(spec.TaskTemplate.ContainerSpec, volume, files)
			release.Services[i].Spec = spec
		}
	}
	return &release
}
