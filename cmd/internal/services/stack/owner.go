package stack

import (
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A removed stack's volumes still belong to the project that has deployed it. So its record goes on naming that project, and another
// of the same name is refused as it was while the stack ran.

// onlyNamesProject reports whether the record is a removed stack's, and says no more than whose volumes it has left.
func (h *history) onlyNamesProject() bool {
	return h.Source != "" && h.Rollout == nil && len(h.Releases) == 0 && !h.WritesHostPaths && len(h.Left) == 0
}

// leavesVolumes reports whether a known project has given the stack volumes. It needs the releases' specs.
func (h *history) leavesVolumes() bool {
	for _, release := range h.specs {
		if len(declaredVolumes(release, h.Name)) > 0 {
			return h.Source != ""
		}
	}
	return h.onlyNamesProject()
}

// declaredVolumes returns the volumes that a release mounts, except the external ones.
func declaredVolumes(release *api.ReleaseSpec, stack string) (names []string) {
	for _, spec := range specsOf(release) {
		for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
			if m.Type == mount.TypeVolume && m.Source != "" && m.VolumeOptions != nil && m.VolumeOptions.Labels[api.LabelStack] == stack {
				names = append(names, m.Source)
			}
		}
	}
	return names
}

// freeNameWithoutVolumes lets any project have a removed stack's name if the volumes are gone too, as after volume rm or prune.
func (s *Stacks) freeNameWithoutVolumes(ctx context.Context, d *deployment) error {
	if !d.history.onlyNamesProject() {
		return nil
	}
	bindState, err := s.Services.Bindings().BindState(ctx, store.ReadLocal)
	if err == nil && !d.findsVolumesOn(bindState.Nodes) {
		d.history.StackSite = api.StackSite{}
		d.req.IsOtherProject = false
	}
	return err
}

// findsVolumesOn reports whether a host has a volume under the stack's name, or another that the deployment declares.
func (d *deployment) findsVolumesOn(hosts []object.Node) bool {
	declared := declaredVolumes(d.target.release, d.state.name)
	for _, host := range hosts {
		for _, v := range host.Volumes {
			if strings.HasPrefix(v.Name, d.state.name+"_") || slices.Contains(declared, v.Name) {
				return true
			}
		}
	}
	return false
}
