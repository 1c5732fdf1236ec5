package images

import (
	"context"
	"time"

	"github.com/containerd/errdefs"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// BaseImage returns the manifest of the image that FROM ref means on this host, or the zero value if there is none. A digest
// may be the registry's or the manifest's.
func (i *Images) BaseImage(ctx context.Context, ref string) (ocispec.Descriptor, error) {
	all, err := i.cfg.Store.Images(ctx)
	if err != nil {
		return ocispec.Descriptor{}, err
	}

	if img, _, err := image.Find(all, ref); err == nil {
		return img.Target, nil
	}
	for _, img := range all {
		if img.Target.Digest == image.DigestOf(ref) {
			return img.Target, nil
		}
	}
	return ocispec.Descriptor{}, nil
}

// PullBase fetches a base image as run would: from its registry, or else from a member. Its last resort is a service's image.
// unchecked is the registry's error if a member's copy of the registry's image has stood in.
func (i *Images) PullBase(ctx context.Context, ref string, auth *image.Auth, p api.Progress) (unchecked string, err error) {
	ctx = image.Prepare(ctx) // it goes with the last release that was built on it
	registryErr := i.cfg.Registries.Pull(ctx, ref, "", auth, p)
	if registryErr == nil {
		i.publishPull(ctx, ref)
		return "", nil
	}

	if err := i.fallBackToMembers(ctx, ref, "", registryErr, p); err != nil && !i.pullPinnedAsTag(ctx, ref, p) {
		return "", err
	}
	if i.IsCachedBase(ctx, ref) {
		return registryErr.Error(), nil
	}
	return "", nil
}

// IsCachedBase reports whether this host has a tag only because a build once fetched it from a registry. As in docker, a build
// looks such a tag up again, but takes a user's tag or that of a stack's service as it is.
func (i *Images) IsCachedBase(ctx context.Context, ref string) bool {
	if image.DigestOf(ref) != "" {
		return false
	}

	// After an error the stored image is used, which is what a failed refresh would lead to.
	names, _ := i.cfg.Store.Names(ctx)
	tagged := image.Meant(names, ref)
	if len(tagged) != 1 || !tagged[0].Managed || tagged[0].Stack != "" {
		return false
	}
	stored, err := i.cfg.Exchange.Offer(ctx, ref)
	return err == nil && !stored.Local
}

// HostTag says why this host has a tag.
func (i *Images) HostTag(ctx context.Context, tag string) (api.HostTag, error) {
	stored, err := i.cfg.Exchange.Offer(ctx, tag)
	if errdefs.IsNotFound(err) {
		return api.HostTag{}, nil
	}
	return api.HostTag{Requests: stored.Requests, IsCachedBase: i.IsCachedBase(ctx, tag)}, err
}

// RefreshBase fetches a base image again if its tag has moved in the registry.
func (i *Images) RefreshBase(ctx context.Context, ref string, auth *image.Auth, p api.Progress) error {
	stored, err := i.cfg.Exchange.Offer(ctx, ref)
	if err != nil {
		return err
	}

	current, err := i.askRegistryAs(ctx, ref, auth)
	if err != nil || current.Descriptor.Digest == stored.Root.Digest {
		return err
	}
	_, err = i.PullBase(ctx, ref, auth, p) // no member stands in for a tag that this host has
	return err
}

// pullPinnedAsTag gives a tag that no live host has to the newest image that a service runs under it, and reports whether it has.
// Hosts keep a service's image only by its digest, so a tag that was set by hand is lost with its host, although the image is not.
func (i *Images) pullPinnedAsTag(ctx context.Context, ref string, p api.Progress) bool {
	if image.DigestOf(ref) != "" || len(i.offers(ctx, ref)) > 0 {
		return false
	}

	var holders []offer
	var newest time.Time
	_, pinned := i.cfg.Needs.Tag(ctx, ref)
	for _, candidate := range pinned {
		all := i.offers(ctx, candidate)
		if stored := firstStored(all); len(all) > 0 && !stored.Before(newest) {
			holders = all
			newest = stored
		}
	}

	for _, holder := range holders {
		if i.cfg.Exchange.PullFrom(ctx, ref, i.source(holder, ""), p) == nil {
			i.publishPull(ctx, ref)
			return true
		}
	}
	return false
}
