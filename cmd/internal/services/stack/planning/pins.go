package planning

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// pinnedToData returns an earlier release with each movable pin on the host that now has the service's volumes. PinToData cannot
// keep such a pin current while the running release has none, as when it has fewer replicas.
func pinnedToData(earlier *api.ReleaseSpec, now volumebinding.State) *api.ReleaseSpec {
	now.Services = nil
	for _, recorded := range earlier.Services {
		now.Services = append(now.Services, ServiceFromSpec(recorded.Spec))
	}
	bindings := volumebinding.New(now)

	moved := *earlier
	moved.Services = slices.Clone(earlier.Services)
	for i, service := range now.Services {
		hosts := bindings.DataHosts(service.Spec.Name)
		isMovable := volumebinding.WhyPinStays(service, &object.Release{ReleaseSpec: *earlier}, now.Nodes) == ""
		if len(hosts) == 1 && isMovable && !canReturnToPin(service, bindings, now.Nodes) {
			moved.Services[i].Spec = api.CloneSpec(service.Spec)
			moved.Services[i].Spec.TaskTemplate.Placement.Constraints = volumebinding.PinTo(hosts[0])
		}
	}
	return &moved
}

// canReturnToPin reports whether the host of a service's earlier pin is up, and still has all of the service's data. A volume may have
// moved away, but a directory stays behind when its replica leaves.
func canReturnToPin(service *object.Service, bindings *volumebinding.Table, nodes []object.Node) bool {
	isHostUp := slices.ContainsFunc(nodes, func(n object.Node) bool {
		return IsKeptOn(service.Spec, n.Name()) && n.Status.State == swarm.NodeStateReady
	})
	hasVolume := slices.ContainsFunc(bindings.All(), func(b *object.Binding) bool {
		return b.Service == service.Spec.Name && !b.IsDirectory() && bindings.IsNeeded(b)
	})
	return isHostUp && !hasVolume
}
