package planning

import (
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// atPresentHome returns an earlier release as it would run at the stack's present home, if the stack cannot return to the
// release's own home: that host is down or gone, or a service has taken a volume along.
func atPresentHome(state *State, earlier *api.ReleaseSpec, home string) *api.ReleaseSpec {
	if earlier.Home == home || earlier.Home == "" || home == "" {
		return earlier
	}
	canReturn := slices.ContainsFunc(state.Nodes, func(node swarm.Node) bool {
		return node.Description.Hostname == earlier.Home && node.Status.State == swarm.NodeStateReady
	})

	moved := *earlier
	moved.Home = home
	moved.Services = slices.Clone(earlier.Services)
	for i, service := range earlier.Services {
		current := state.Service(service.Spec.Name)
		hasStayed := current != nil && IsKeptOn(current.Spec, earlier.Home)
		if !IsKeptOn(service.Spec, earlier.Home) || hasStayed {
			continue
		}

		moved.Services[i].Spec = api.CloneSpec(service.Spec)
		moved.Services[i].Spec.TaskTemplate.Placement.Constraints = volumebinding.PinTo(home)
		if slices.ContainsFunc(service.Spec.TaskTemplate.ContainerSpec.Mounts, IsVolumeMount) {
			canReturn = false
		}
	}

	if canReturn {
		return earlier
	}
	return &moved
}

// IsKeptOn reports whether a constraint keeps a service on a host.
func IsKeptOn(spec swarm.ServiceSpec, host string) bool {
	return host != "" && volumebinding.PinnedHost(spec) == host
}

// IsVolumeMount reports whether a mount is of a volume.
func IsVolumeMount(m mount.Mount) bool { return m.Type == mount.TypeVolume }
