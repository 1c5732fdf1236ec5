package stack

import (
	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/runtime/image"
)

func (k *Stacks) seal(auth map[string]string) (sealed map[string][]byte, err error) {
	sealed = map[string][]byte{}
	for service, plain := range auth {
		if sealed[service], err = k.Services.Sealer.Seal([]byte(plain)); err != nil {
			return nil, k.Services.Cluster.Explain("seal the registry credentials of service "+service, err)
		}
	}
	return sealed, nil
}

// authFor returns those of a course's credentials that suit its way back. A registry must not get another's.
func (c *rolloutPlan) authFor(back plan) map[string][]byte {
	auth := map[string][]byte{}
	for name, sealed := range c.Auth {
		if from, to := c.Plan.step(name), back.step(name); from != nil && to != nil && sameRegistry(from.Spec, to.Spec) {
			auth[name] = sealed
		}
	}
	return auth
}

func sameRegistry(a, b swarm.ServiceSpec) bool { return registryOf(a) == registryOf(b) }

// registryOf returns "" for an image that is given by its ID.
func registryOf(spec swarm.ServiceSpec) string {
	name, err := image.ParseName(spec.TaskTemplate.ContainerSpec.Image)
	if err != nil {
		return ""
	}
	return reference.Domain(name)
}
