package images

import (
	"context"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/registry"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// ImagePull fetches an image from its registry; a name without tag or digest means all tags. If that fails, it falls back
// to the cluster's members, unless ref is a tag that this host has. An image that a deploy has built is sought there first.
func (i *Images) ImagePull(ctx context.Context, ref, platform, registryAuth string, p api.Progress) error {
	auth, err := image.ParseAuth(registryAuth)
	if err != nil {
		return err
	}

	if image.DigestOf(ref) != "" && i.cfg.Needs.Origin(ctx, ref).Built {
		return i.pullBuilt(ctx, ref, platform, auth, p)
	}

	pull := i.cfg.Registries.Pull
	all := false
	if n, err := reference.ParseNormalizedNamed(ref); err == nil && reference.IsNameOnly(n) {
		pull, all = i.cfg.Registries.PullAll, true
	}
	if err := pull(ctx, ref, platform, auth, p); err != nil {
		if all {
			return err
		}
		return i.fallBackToMembers(ctx, ref, platform, err, p)
	}
	i.publishPull(ctx, ref)
	return nil
}

// publishPull publishes the pull event, named as docker names it: the ID is the reference that was asked for, the name is
// without the tag.
func (i *Images) publishPull(ctx context.Context, ref string) {
	img, err := i.cfg.Store.Image(ctx, ref)
	if err != nil {
		return
	}
	i.publish(image.Familiar(ref), image.Repository(ref), img.Config.Config.Labels, events.ActionPull)
}

// ImageTag adds a name to an image.
func (i *Images) ImageTag(ctx context.Context, ref, target string) error {
	if err := i.cfg.Store.Tag(ctx, ref, target); err != nil {
		return err
	}
	i.publishFor(ctx, target, image.Familiar(target), events.ActionTag)
	return nil
}

// ImagePush sends an image to its registry. An empty tag pushes all tags of the repository.
func (i *Images) ImagePush(ctx context.Context, name, tag, registryAuth string, p api.Progress) error {
	auth, err := image.ParseAuth(registryAuth)
	if err != nil {
		return err
	}
	ref := name
	if tag != "" {
		ref += ":" + tag
	}
	if err := i.cfg.Registries.Push(ctx, ref, tag == "", auth, p); err != nil {
		return err
	}
	i.publish(image.Familiar(ref), image.Repository(ref), nil, events.ActionPush)
	return nil
}

// RegistryLogin asks a registry whether it accepts a client's credentials. The client keeps them, not this host.
func (i *Images) RegistryLogin(ctx context.Context, a registry.AuthConfig) (registry.AuthResponse, error) {
	token, err := i.cfg.Registries.Login(ctx, image.Auth{
		Username:      a.Username,
		Password:      a.Password,
		ServerAddress: a.ServerAddress,
		IdentityToken: a.IdentityToken,
		RegistryToken: a.RegistryToken,
	})
	if err != nil {
		return registry.AuthResponse{}, err
	}
	return registry.AuthResponse{Status: "Login Succeeded", IdentityToken: token}, nil
}
