package deploy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli/command"
	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	imagecli "github.com/minictl/minictl/cmd/internal/cli/image"
	"github.com/minictl/minictl/runtime/image"
)

// This file pulls the images for a release, the new version of a stack's services that a deploy submits. An image
// reference is pinned if it includes a digest, and so always means the same image.

// pullPolicy returns a service's effective pull policy: the value of --pull, or else the policy in the compose files.
func (o options) pullPolicy(service composefile.Service) string {
	if service.Pull == types.PullPolicyBuild {
		return types.PullPolicyNever // only a build can produce the image, so --pull does not apply
	}
	return cmp.Or(o.pull, service.Pull)
}

// usesPublishedImage reports whether a service with a build section should run an existing image instead, and pulls that
// image if necessary. As in docker compose, an explicit pull policy gives such an image precedence over the build.
func (r *imageResolver) usesPublishedImage(ctx context.Context, service composefile.Service) (bool, error) {
	policy := r.pullPolicy(service)
	mustBuild := r.forceBuild || service.Pull == types.PullPolicyBuild
	if mustBuild || policy == "" {
		return false, nil
	}

	pullErr := r.pullIfDue(ctx, service)
	ref, img, err := r.selectImage(ctx, service)
	if err != nil {
		return false, err
	}
	isMissing := img == nil && image.DigestOf(ref) == ""
	if pullErr == nil && isMissing && policy != types.PullPolicyNever {
		img, pullErr = r.pullIfMissing(ctx, service, ref)
		if r.dryRun {
			return false, nil
		}
	}

	// An image that an earlier deploy has built does not count, or it would never be rebuilt after an edit.
	ref = pinnedRef(ref, img)
	isPublished := image.DigestOf(ref) != "" && !r.wasBuilt(ref)
	if pullErr != nil && isPublished {
		return false, pullErr // the service would run an image that may be out of date
	}
	if pullErr != nil {
		// The error may come from the preflight check rather than from the pull, and then stops the deploy.
		if err := r.preflight(); err != nil {
			return false, err
		}
		// As in docker compose, a failed pull is only a warning, because the image can still be built.
		r.console.Warn([]string{pullErr.Error()})
	}
	return isPublished, ctx.Err()
}

// pullIfDue fetches the registry's current image for a service's tag, if the pull policy calls for a refresh. It records
// the image in r.resolved.
func (r *imageResolver) pullIfDue(ctx context.Context, service composefile.Service) error {
	tag := fullRef(imageOf(service.Spec))
	if isPinned(tag) || r.isHandled(tag) {
		return nil
	}

	img, err := r.inspect(ctx, tag)
	if err != nil {
		return err
	}
	if isDue, err := r.isPullDue(ctx, service, img); err != nil || !isDue {
		return err
	}
	r.registryQueried[tag] = true
	if r.dryRun {
		return r.planPull(ctx, service)
	}
	if err := r.announce("pull", imageOf(service.Spec)); err != nil {
		return err
	}

	latest, err := r.resolveInRegistry(ctx, tag)
	if err != nil {
		return err
	}
	if r.wasBuilt(latest) {
		// If the registry lacks a tag, the daemon responds with a host's image. Here that is the stack's own build.
		return nil
	}

	isUpToDate := img != nil && pinnedRef(tag, img) == latest && r.matchesPlatform(img, tag, service.Platform)
	switch {
	case isUpToDate && r.stack.runningImage(service.Spec).ref == latest:
		// The request starts the policy's next interval. For a new image the release does that, and only if it succeeds.
		ctx := console.WithHeader(withManagedHeader(ctx), api.RequesterHeader, r.stack.name)
		if _, err := r.client.ImageTag(ctx, client.ImageTagOptions{Source: tag, Target: tag}); err != nil {
			return err
		}
	case !isUpToDate:
		// Pull by digest, so that the tag does not move until the release has succeeded.
		if err := r.reserve(ctx, latest); err != nil {
			return err
		}
		const quiet = false
		if img, err = r.download(ctx, latest, service.Platform, quiet); err != nil {
			return err
		}
	}

	r.resolved[tag] = resolvedImage{ReleaseImage: api.ReleaseImage{Ref: latest}, local: img}
	return nil
}

// planPull is the dry run of pullIfDue. It asks the registry, so that the plan names the tag only if it has moved.
func (r *imageResolver) planPull(ctx context.Context, service composefile.Service) error {
	tag := fullRef(imageOf(service.Spec))
	latest, err := r.resolveInRegistry(ctx, tag)
	if err != nil || r.wasBuilt(latest) {
		return err
	}

	ref, img, err := r.selectImage(ctx, service)
	if err != nil {
		return err
	}
	current := image.DigestOf(pinnedRef(ref, img))
	switch {
	case current == image.DigestOf(latest):
		return nil
	case current == "":
		return r.announce("pull", imageOf(service.Spec))
	}

	r.resolved[tag] = resolvedImage{ReleaseImage: api.ReleaseImage{Ref: latest}}
	return r.announceMovedTag(imageOf(service.Spec))
}

// isHandled reports whether this deploy has already built a tag or looked it up in the registry.
func (r *imageResolver) isHandled(tag string) bool {
	_, isResolved := r.resolved[tag]
	return isResolved || r.registryQueried[tag]
}

// isPullDue reports whether a service's pull policy is "always", or is an interval such as "daily" that has passed since the stack last
// got the tag. Another stack's pull does not count, because this stack does not take its image. img is nil if the daemon lacks the tag.
func (r *imageResolver) isPullDue(ctx context.Context, service composefile.Service, img *mobyimage.InspectResponse) (bool, error) {
	var config types.ServiceConfig
	config.PullPolicy = r.pullPolicy(service)
	_, interval, _ := config.GetPullPolicy() // the compose schema has already validated the policy
	if interval <= 0 {
		return config.PullPolicy == types.PullPolicyAlways, nil
	}

	running := r.stack.runningImage(service.Spec)
	last := running.taggedAt
	switch {
	case img == nil && running.ref == "":
		return false, nil // pullIfMissing gets it
	case running.ref == "":
		last = img.Metadata.LastTagTime
	case img != nil:
		requested, err := r.requestedAt(ctx, imageOf(service.Spec))
		if err != nil {
			return false, err
		}
		last = image.Later(last, requested)
	}
	return time.Since(last).Abs() > interval, nil
}

// resolveInRegistry returns ref with the digest that its tag has in the registry. It pulls nothing.
func (r *imageResolver) resolveInRegistry(ctx context.Context, ref string) (string, error) {
	if image.DigestOf(ref) != "" {
		return ref, nil
	}

	auth, err := command.RetrieveAuthTokenFromImage(r.console.Usable(), ref)
	if err != nil {
		return "", err
	}
	resp, err := r.client.DistributionInspect(ctx, image.TagOf(ref), client.DistributionInspectOptions{EncodedRegistryAuth: auth})
	if err != nil {
		return "", fmt.Errorf("pull %s: %w", ref, err)
	}
	return image.TagOf(ref) + "@" + resp.Descriptor.Digest.String(), nil
}

// pullMissingTogether pulls the images that the local host lacks, if there are several. pullIfMissing then finds them. It also repeats a
// pull that has failed here, with the other hosts' platforms, and reports the error.
func (r *imageResolver) pullMissingTogether(ctx context.Context) error {
	var refs []string
	for _, service := range r.services {
		ref := imageOf(service.Spec)
		isNew := r.stack.images[fullRef(ref)] == nil && r.stack.runningImage(service.Spec).ref == "" && !r.isHandled(fullRef(ref))
		if r.dryRun || !isNew || service.Platform != "" || r.pullPolicy(service) == types.PullPolicyNever || slices.Contains(refs, ref) {
			continue
		}
		if selected, img, err := r.selectImage(ctx, service); err == nil && img == nil && selected == ref {
			refs = append(refs, ref)
		}
	}
	if len(refs) < 2 {
		return nil // a single pull shows its progress
	}

	auth := map[string]string{}
	for _, ref := range refs {
		if err := r.announce("pull", ref); err != nil {
			return err
		}
		auth[ref], _ = command.RetrieveAuthTokenFromImage(r.console.Usable(), ref)
	}
	return forEach(ctx, refs, maxTransfers, func(ctx context.Context, ref string) error {
		if resp, err := r.client.ImagePull(withManagedHeader(ctx), fullRef(ref), client.ImagePullOptions{RegistryAuth: auth[ref]}); err == nil {
			_ = resp.Wait(ctx)
			resp.Close()
		}
		return ctx.Err()
	})
}

// pullIfMissing returns the image ref, and pulls it if the daemon lacks it for the service's platform. In a dry run the
// result may be nil.
func (r *imageResolver) pullIfMissing(ctx context.Context, service composefile.Service, ref string) (*mobyimage.InspectResponse, error) {
	img, err := r.inspect(ctx, ref)
	if err != nil {
		return nil, err
	}
	if img != nil && r.matchesPlatform(img, ref, service.Platform) {
		return img, nil
	}

	refInFiles := imageOf(service.Spec)
	if r.dryRun && r.isHandled(fullRef(refInFiles)) {
		return img, nil // a real run would have the image by now
	}
	if r.pullPolicy(service) == types.PullPolicyNever && ref == refInFiles {
		return nil, fmt.Errorf("image %s is not on this host, and is not to be pulled: build, load or pull it first", ref)
	}

	if err := r.announce("pull", ref); err != nil {
		return nil, err
	}
	if r.dryRun {
		return nil, nil
	}
	const quiet = false
	return r.download(ctx, fullRef(ref), service.Platform, quiet)
}

// download pulls and inspects an image. If platform is empty, it tries the daemon's own platform first, and then the
// platforms of the other hosts.
func (r *imageResolver) download(ctx context.Context, ref, platform string, quiet bool) (*mobyimage.InspectResponse, error) {
	err := r.pull(ctx, ref, platform, quiet)
	if err == nil {
		return r.inspectNew(ctx, ref)
	}

	if platform == "" {
		if pinned := r.downloadForOtherPlatform(ctx, ref); pinned != "" {
			return r.inspectNew(ctx, pinned)
		}
	}
	return nil, err
}

func (r *imageResolver) pull(ctx context.Context, ref, platform string, quiet bool) error {
	opts := imagecli.PullOptions{Platform: platform, Out: r.console.Out, Quiet: quiet || !r.console.Out.IsTerminal()}
	if err := imagecli.Pull(withManagedHeader(ctx), r.client, r.console, ref, opts); err != nil {
		return fmt.Errorf("pull %s: %w", api.ShortImage(ref), err)
	}
	return nil
}

// withManagedHeader marks the image of a pull or tag request as managed: the daemon removes the image once no release
// needs it.
func withManagedHeader(ctx context.Context) context.Context {
	return console.WithHeader(ctx, api.ManagedHeader, "1")
}
