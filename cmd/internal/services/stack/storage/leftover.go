package storage

import (
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// LeftoverSpecs returns the specs that a stack's record keeps after the stack is removed, so that a later deploy can
// find the data that the services have left in host directories. The cluster tracks where volumes are, but has no other
// record of such directories. The specs are cut down to names, labels, mode, placement and mounts.
//
// release is the stack's last successfully deployed version, or nil. earlier holds the specs that an earlier removal has kept.
func LeftoverSpecs(release *api.ReleaseSpec, earlier []swarm.ServiceSpec) []swarm.ServiceSpec {
	// An earlier spec is outdated if its service has been deployed again since.
	specs := xslices.Filter(earlier, func(spec swarm.ServiceSpec) bool { return release.Service(spec.Name) == nil })
	if release == nil {
		return specs
	}

	for _, service := range release.Services {
		task := service.Spec.TaskTemplate

		// Without placement constraints, the spec would not say which hosts have the data.
		isConstrained := task.Placement != nil && len(task.Placement.Constraints) > 0
		if !isConstrained || !slices.ContainsFunc(task.ContainerSpec.Mounts, writesToHostPath) {
			continue
		}

		specs = append(specs, swarm.ServiceSpec{
			Annotations: service.Spec.Annotations,
			Mode:        service.Spec.Mode,
			TaskTemplate: swarm.TaskSpec{
				Placement:     task.Placement,
				ContainerSpec: &swarm.ContainerSpec{Mounts: task.ContainerSpec.Mounts},
			},
		})
	}
	return specs
}

// writesToHostPath reports whether a mount stores data in a directory or on a device of its host: either as a bind mount,
// or as a volume with driver options that point there.
func writesToHostPath(m mount.Mount) bool {
	s := Place{Mount: m}
	return !s.ReadOnly && s.IsPersistent() && s.IsHostLocal() && !s.IsPlainVolume()
}

// DeclaredVolumes returns the volumes that a release mounts, except the external ones.
func DeclaredVolumes(release *api.ReleaseSpec, stack string) (names []string) {
	for _, service := range release.Services {
		for _, m := range service.Spec.TaskTemplate.ContainerSpec.Mounts {
			if m.Type == mount.TypeVolume && m.Source != "" && m.VolumeOptions != nil && m.VolumeOptions.Labels[api.LabelStack] == stack {
				names = append(names, m.Source)
			}
		}
	}
	return names
}
