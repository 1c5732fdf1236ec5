package stack

import (
	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/runtime/image"
)

// A rollout is the work of the cluster's leader to apply a deploy. If the rollout fails, a rollback restores the services.

// sealRegistryAuth encrypts the registry credentials of a deploy, so that they can be stored with the rollout's plan.
// Both maps are keyed by service name.
func (s *Stacks) sealRegistryAuth(auth map[string]string) (map[string][]byte, error) {
	sealed := map[string][]byte{}
	for service, plaintext := range auth {
		ciphertext, err := s.Services.Sealer.Seal([]byte(plaintext))
		if err != nil {
			return nil, s.Services.Cluster.Explain("seal the registry credentials of service "+service, err)
		}
		sealed[service] = ciphertext
	}
	return sealed, nil
}

// authForRollback returns the registry credentials of a failed rollout that its rollback may reuse, by service name.
func (p *rolloutPlan) authForRollback(rollbackSteps plan) map[string][]byte {
	auth := map[string][]byte{}
	for service, sealed := range p.Auth {
		forward := p.Steps.step(service)
		backward := rollbackSteps.step(service)
		// The earlier image may come from another registry, which must not be sent these credentials.
		if forward != nil && backward != nil && sameRegistry(forward.Spec, backward.Spec) {
			auth[service] = sealed
		}
	}
	return auth
}

// sameRegistry reports whether the images of two specs come from the same registry.
func sameRegistry(a, b swarm.ServiceSpec) bool { return registryOf(a) == registryOf(b) }

// registryOf returns the domain of the registry of a service's image, or "" if the image is given by its ID.
func registryOf(spec swarm.ServiceSpec) string {
	name, err := image.ParseName(spec.TaskTemplate.ContainerSpec.Image)
	if err != nil {
		return ""
	}
	return reference.Domain(name)
}
