package stack

import (
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// leftoverSpecs returns what a stack's record keeps when the stack is removed: the mounts and the placement of the services that were
// constrained to hosts and wrote to their paths. Bindings say nothing of that data. earlier is what a former removal has kept.
func leftoverSpecs(r *api.ReleaseSpec, earlier []swarm.ServiceSpec) []swarm.ServiceSpec {
	left := slices.DeleteFunc(slices.Clone(earlier), func(s swarm.ServiceSpec) bool { return r.Service(s.Name) != nil })
	if r == nil {
		return left
	}

	for _, v := range r.Services {
		t := v.Spec.TaskTemplate
		writes := slices.ContainsFunc(t.ContainerSpec.Mounts, func(m mount.Mount) bool {
			at := storage{Mount: m}
			return !m.ReadOnly && at.lasts() && at.local() && (!at.isVolume() || len(at.options()) > 0)
		})
		if writes && t.Placement != nil && len(t.Placement.Constraints) > 0 {
			left = append(left, swarm.ServiceSpec{Annotations: v.Spec.Annotations, Mode: v.Spec.Mode, TaskTemplate: swarm.TaskSpec{
				Placement: t.Placement, ContainerSpec: &swarm.ContainerSpec{Mounts: t.ContainerSpec.Mounts},
			}})
		}
	}
	return left
}
