package planning

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/runtime/image"
)

// AuthForRollback returns the registry credentials of a failed rollout that its rollback may reuse, by service name.
func (p *RolloutPlan) AuthForRollback(rollbackSteps Plan) map[string][]byte {
	auth := map[string][]byte{}
	for service, sealed := range p.Auth {
		forward := p.Steps.Step(service)
		backward := rollbackSteps.Step(service)
		// The earlier image may come from another registry, which must not be sent these credentials.
		if forward != nil && backward != nil && SameRegistry(forward.Spec, backward.Spec) {
			auth[service] = sealed
		}
	}
	return auth
}

// SameRegistry reports whether the images of two specs come from the same registry.
func SameRegistry(a, b swarm.ServiceSpec) bool {
	return image.RegistryOf(a.TaskTemplate.ContainerSpec.Image) == image.RegistryOf(b.TaskTemplate.ContainerSpec.Image)
}
