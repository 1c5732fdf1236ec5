package images

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/registry"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/image"
)

// registryTimeout bounds the resolution of a tag, because a firewall may drop the packets to its registry.
const registryTimeout = 15 * time.Second

// Resolve pins a service's image to a digest. current is the reference that the service has now, if any.
//
// The registry says what a tag means. If it fails, the hosts' most recent tag stands in for it, unless that could take
// the service back to an older image.
func (i *Images) Resolve(ctx context.Context, ref, current, registryAuth string) image.Resolution {
	tag := image.TagOf(ref)
	if tag == "" || image.IsID(ref) {
		return image.Resolution{Ref: ref}
	}

	own, held := meaning(i.offers(ctx, tag))
	r := i.choose(ctx, ref, current, registryAuth, own, held)
	if len(own.parts) == 0 || image.DigestOf(r.Ref) != own.Root.Digest {
		return r
	}

	r.Parts = i.describeParts(ctx, tag, own, current)

	// An index that the caller gave, or that the service runs, was joined before, and no other image may take its place.
	if err := i.join(ctx, tag, own); err != nil && image.DigestOf(ref) == "" && r.Ref != current {
		newest, _ := latest(own.parts)
		r = newest.compare(tag + "@" + newest.Root.Digest.String())
		r.Warning = fmt.Sprintf("%s\nThe service runs the image of %s.", apierror.Sentence(err), newest.node.Name)
	}
	return r
}

// choose is Resolve, given what the tag means on the hosts, if any holds it.
func (i *Images) choose(ctx context.Context, ref, current, registryAuth string, own offer, held bool) image.Resolution {
	if image.DigestOf(ref) != "" {
		return own.compare(ref)
	}

	tag := image.TagOf(ref)
	found, err := i.askRegistry(ctx, tag, registryAuth)
	if err == nil {
		r := own.compare(tag + "@" + found.Descriptor.Digest.String())
		r.Platforms = found.Platforms
		return r
	}

	failure := fmt.Sprintf("image %s could not be resolved at its registry: %s\n", tag, apierror.Sentence(err))
	switch {
	case pins(current, tag) && !i.supersedes(ctx, own, current):
		hint := own.insteadOf(current) + i.onWorker(ctx, tag, current)
		return image.Resolution{Ref: current, Warning: failure + "The service keeps the image that it has." + hint}
	case !held:
		if hint := i.onWorker(ctx, tag, ""); hint != "" {
			return image.Resolution{Ref: ref, Warning: failure + "No manager has it either." + hint}
		}
		return image.Resolution{Ref: ref, Warning: failure + "No host has it either. Each will try to pull it, and may get a different one."}
	}

	r := own.compare(tag + "@" + own.Root.Digest.String())
	if !own.needsNoRegistry(tag) || pins(current, tag) && i.lost(ctx, current) {
		r.Warning = failure + fmt.Sprintf("The service runs the image that has had this tag on %s since %s, which may be out of date.",
			own.node.Name, own.Tagged.UTC().Format(time.RFC3339))
	}
	return r
}

// DeclaredVolumesOfHeld is DeclaredVolumes for an image that a host has. It asks no registry.
func (i *Images) DeclaredVolumesOfHeld(ctx context.Context, ref string) (paths []string, isHeld bool) {
	if o, err := i.cfg.Exchange.Offer(ctx, ref); err == nil {
		return o.Volumes, true
	}
	if all := i.offers(ctx, ref); len(all) > 0 {
		return all[0].Volumes, true
	}
	return nil, false
}

// DeclaredVolumes returns the paths that a service's image declares with VOLUME, as far as a host or its registry tells in time.
func (i *Images) DeclaredVolumes(ctx context.Context, ref, registryAuth string) []string {
	if paths, isHeld := i.DeclaredVolumesOfHeld(ctx, ref); isHeld {
		return paths
	}

	auth, err := image.ParseAuth(registryAuth)
	if err != nil || image.DigestOf(ref) == "" { // Resolve has not found it either
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, offerTimeout)
	defer cancel()
	return i.cfg.Registries.DeclaredVolumes(ctx, ref, auth)
}

// DistributionInspect resolves ref at its registry. Clients call it to pin a service's image, and cannot be warned. So
// a host's image stands in only where Resolve would take it without a warning. After an error clients send the bare tag.
func (i *Images) DistributionInspect(ctx context.Context, ref, registryAuth string) (registry.DistributionInspect, error) {
	if _, err := image.ParseAuth(registryAuth); err != nil {
		return registry.DistributionInspect{}, err
	}
	if _, err := reference.ParseNormalizedNamed(ref); err != nil {
		return registry.DistributionInspect{}, apierror.Invalid("unknown image reference format: %s", ref)
	}

	found, failure := i.askRegistry(ctx, ref, registryAuth)
	if failure == nil {
		return found, nil
	}

	own, held := meaning(i.offers(ctx, ref))
	if !held || image.DigestOf(ref) == "" && !i.standsIn(ctx, own, image.TagOf(ref)) || i.join(ctx, image.TagOf(ref), own) != nil {
		return registry.DistributionInspect{}, failure
	}
	return registry.DistributionInspect{Descriptor: own.Root}, nil
}

func (i *Images) askRegistry(ctx context.Context, ref, registryAuth string) (registry.DistributionInspect, error) {
	auth, err := image.ParseAuth(registryAuth)
	if err != nil {
		return registry.DistributionInspect{}, err
	}
	return i.askRegistryAs(ctx, ref, auth)
}

func (i *Images) askRegistryAs(ctx context.Context, ref string, auth *image.Auth) (registry.DistributionInspect, error) {
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()

	root, platforms, err := i.cfg.Registries.Distribution(ctx, ref, auth)
	if err != nil && ctx.Err() != nil {
		err = errdefs.ErrUnavailable.WithMessage(fmt.Sprintf("the registry of %s did not answer within %s", ref, registryTimeout))
	}
	return registry.DistributionInspect{Descriptor: root, Platforms: platforms}, err
}

// standsIn reports whether an offer is a safe meaning of tag, whichever service asks.
func (i *Images) standsIn(ctx context.Context, o offer, tag string) bool {
	needed, err := i.cfg.Needs.Images(ctx)
	if err != nil || !o.needsNoRegistry(tag) {
		return false
	}

	for ref := range needed {
		if pins(ref, tag) && (!i.supersedes(ctx, o, ref) || i.lost(ctx, ref)) {
			return false
		}
	}
	return true
}

// supersedes reports whether an offer is known to be no older than a pinned image. A tag that came from a registry never
// is: services pull by digest, so it does not advance with them.
func (i *Images) supersedes(ctx context.Context, o offer, pinned string) bool {
	if !o.Local {
		return false
	}

	// If no host has the pinned image, its age is unknown. It may be a newer one on a host that is down.
	copies, missing := i.survey(ctx, pinned)
	if len(copies) == 0 {
		return missing.isEmpty()
	}

	first := firstStored(copies)
	return o.Root.Digest == image.DigestOf(pinned) || !first.IsZero() && first.Before(o.Tagged)
}

// lost reports whether no live host has an image, so that nothing can be known to be newer.
func (i *Images) lost(ctx context.Context, pinned string) bool {
	return len(i.offers(ctx, pinned)) == 0
}

// pins reports whether ref is tag with a digest.
func pins(ref, tag string) bool { return image.DigestOf(ref) != "" && image.TagOf(ref) == tag }

// needsNoRegistry reports whether the image was made in the cluster, under a name without a registry's address.
func (o offer) needsNoRegistry(tag string) bool {
	name, err := image.ParseName(tag)
	return o.Local && err == nil && reference.Domain(name) == "docker.io"
}

// insteadOf tells how to run the offered image, if it is not the pinned one.
func (o offer) insteadOf(pinned string) string {
	if o.Root.Digest == "" || o.Root.Digest == image.DigestOf(pinned) {
		return ""
	}
	return fmt.Sprintf(" For the one that has had this tag on %s since %s, use the image %s@%s",
		o.node.Name, o.Tagged.UTC().Format(time.RFC3339), image.TagOf(pinned), o.Root.Digest)
}

// compare returns a pinned reference, with what the offer for its tag tells about it.
func (o offer) compare(pinned string) image.Resolution {
	r := image.Resolution{Ref: pinned}
	switch {
	case o.Root.Digest == image.DigestOf(pinned):
		r.Platforms, r.Local = o.Platforms, o.Local
	case o.Local:
		r.Shadows = true
		r.Warning = fmt.Sprintf("the service does not run the %s that was built or loaded on %s. For that one, push it, or use the image %s@%s",
			image.TagOf(pinned), o.node.Name, image.TagOf(pinned), o.Root.Digest)
	}
	return r
}
