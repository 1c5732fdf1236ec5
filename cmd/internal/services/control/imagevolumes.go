package control

import (
	"cmp"
	"context"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// MovedVolumes returns the data that a service would start without, because the image of spec declares other VOLUME paths than its
// present one. registryAuth is for the new image. An image that cannot be read counts as unchanged.
func (c *Control) MovedVolumes(ctx context.Context, was *object.Service, spec swarm.ServiceSpec, registryAuth string) []volumebinding.VolumeMove {
	now := &object.Service{}
	now.SetSpec(spec)
	if c.DeclaredVolumes == nil || imageOf(was) == imageOf(now) {
		return nil
	}

	credentials := c.Credentials()
	before := c.DeclaredVolumes(ctx, imageOf(was), credentials.openAuth(was.Auth))
	if len(before) == 0 {
		return nil
	}
	after := c.DeclaredVolumes(ctx, imageOf(now), credentials.openAuth(cmp.Or(registryAuth, was.Auth)))
	return volumebinding.MovedVolumes(was, now, before, after)
}

// checkImageVolumes refuses an update whose image moves a VOLUME with data. An update that adds a mount at the new path has thought of
// that. It is also the way out for docker's client, which lacks --switch-storage.
func (c *Control) checkImageVolumes(ctx context.Context, was *object.Service, spec swarm.ServiceSpec, o api.ServiceOptions) error {
	if o.SwitchStorage {
		return nil
	}

	now := &object.Service{}
	now.SetSpec(spec)
	for _, move := range c.MovedVolumes(ctx, was, spec, o.RegistryAuth) {
		if volumebinding.HasNamedMountAt(was, move.To) || !volumebinding.HasNamedMountAt(now, move.To) {
			return apierror.Conflict("service %s. Mount the data as that image expects, with --mount-add %s or in the stack's file, "+
				"or add --switch-storage to go without it", move.Describe(spec.Name), shellword.Quote("src=NAME,dst="+move.To))
		}
	}
	return nil
}
