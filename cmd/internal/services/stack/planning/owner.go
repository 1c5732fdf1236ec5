package planning

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// A removed stack's volumes still belong to the project that has deployed it. So its record goes on naming that project, and another
// of the same name is refused as it was while the stack ran.

// leavesVolumes reports whether a known project has given the stack volumes. It needs the releases' specs.
func leavesVolumes(h *records.History) bool {
	for _, release := range h.Specs {
		if len(declaredVolumes(release, h.Name)) > 0 {
			return h.Source != ""
		}
	}
	return h.OnlyNamesProject()
}

// declaredVolumes returns the volumes that a release mounts, except the external ones.
func declaredVolumes(release *api.ReleaseSpec, stack string) (names []string) {
	for _, spec := range SpecsOf(release) {
		for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
			if m.Type == mount.TypeVolume && m.Source != "" && m.VolumeOptions != nil && m.VolumeOptions.Labels[api.LabelStack] == stack {
				names = append(names, m.Source)
			}
		}
	}
	return names
}

// FindsVolumesOn reports whether a host has a volume under the stack's name, or another that the deployment declares.
func (d *Deployment) FindsVolumesOn(hosts []object.Node) bool {
	declared := declaredVolumes(d.Target.Release, d.State.Name)
	for _, host := range hosts {
		for _, v := range host.Volumes {
			if strings.HasPrefix(v.Name, d.State.Name+"_") || slices.Contains(declared, v.Name) {
				return true
			}
		}
	}
	return false
}
