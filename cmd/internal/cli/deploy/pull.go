package deploy

import (
	"cmp"
	"context"
	"fmt"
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

// pullPolicy returns when a service's image is pulled. The flag does not apply to one that only a build can make.
func (o options) pullPolicy(s composefile.Service) string {
	if s.Pull == types.PullPolicyBuild {
		return types.PullPolicyNever
	}
	return cmp.Or(o.pull, s.Pull)
}

// usesPublishedImage reports whether a service that could be built runs an image from elsewhere. As with compose, a pull policy puts such
// an image first, and a pull that fails is no error. A deploy's own build is never left out of date, though.
func (i *imageResolver) usesPublishedImage(ctx context.Context, s composefile.Service) (bool, error) {
	if i.forceBuild || s.Pull == types.PullPolicyBuild || i.pullPolicy(s) == "" {
		return false, nil
	}

	failed := i.pullIfDue(ctx, s)
	ref, img, err := i.selectImage(ctx, s)
	if err != nil {
		return false, err
	}
	if failed == nil && img == nil && image.DigestOf(ref) == "" && i.pullPolicy(s) != types.PullPolicyNever {
		if img, failed = i.pullIfMissing(ctx, s, ref); i.dryRun {
			return false, nil
		}
	}
	if failed != nil {
		if err := i.preflight(); err != nil { // it is not the pull that has failed
			return false, err
		}
		i.console.Warn([]string{failed.Error()})
	}

	ref = pinnedRef(ref, img)
	return image.DigestOf(ref) != "" && !i.wasBuilt(ref), ctx.Err()
}

// pullIfDue brings the registry's current image, if a service's policy wants that. It goes by the digest, so the tag stays until the
// release has succeeded.
func (i *imageResolver) pullIfDue(ctx context.Context, s composefile.Service) error {
	tag := fullRef(s.Spec.TaskTemplate.ContainerSpec.Image)
	if _, has := i.resolved[tag]; has || i.registryQueried[tag] || image.DigestOf(tag) != "" || image.IsID(tag) {
		return nil
	}

	old, err := i.inspect(ctx, tag)
	if err != nil || !isPullDue(i.pullPolicy(s), old) {
		return err
	}
	i.registryQueried[tag] = true
	if pulls, err := i.announce("pull", s.Spec.TaskTemplate.ContainerSpec.Image); !pulls {
		return err
	}

	var b resolvedImage
	if b.Ref, err = i.resolveInRegistry(ctx, tag); err != nil || i.wasBuilt(b.Ref) { // a host's image stands in for a registry that lacks it
		return err
	}

	if b.local = old; old != nil && pinnedRef(tag, old) == b.Ref && i.matchesPlatform(old, tag, s.Platform) {
		_, err = i.client.ImageTag(withManagedHeader(ctx), client.ImageTagOptions{Source: tag, Target: tag}) // which begins the next interval
	} else if err = i.reserve(ctx, b.Ref); err == nil {
		b.local, err = i.download(ctx, b.Ref, s.Platform, false)
	}

	if err == nil {
		i.resolved[tag] = b
	}
	return err
}

// isPullDue reports whether a pull policy wants another look at the registry. img is nil if this host lacks the tag.
func isPullDue(policy string, img *mobyimage.InspectResponse) bool {
	var config types.ServiceConfig
	config.PullPolicy = policy
	_, interval, _ := config.GetPullPolicy() // the files' schema has checked it

	return policy == types.PullPolicyAlways || interval > 0 && img != nil && time.Since(img.Metadata.LastTagTime).Abs() > interval
}

// resolveInRegistry pins a tag to the registry's image.
func (i *imageResolver) resolveInRegistry(ctx context.Context, ref string) (string, error) {
	if image.DigestOf(ref) != "" {
		return ref, nil
	}

	auth, err := command.RetrieveAuthTokenFromImage(i.console.Usable(), ref)
	if err != nil {
		return "", err
	}
	r, err := i.client.DistributionInspect(ctx, image.TagOf(ref), client.DistributionInspectOptions{EncodedRegistryAuth: auth})
	if err != nil {
		return "", fmt.Errorf("pull %s: %w", ref, err)
	}
	return image.TagOf(ref) + "@" + r.Descriptor.Digest.String(), nil
}

// pullIfMissing returns an image, and pulls it if it is not here. In a dry run it may return nil.
func (i *imageResolver) pullIfMissing(ctx context.Context, s composefile.Service, ref string) (*mobyimage.InspectResponse, error) {
	named := s.Spec.TaskTemplate.ContainerSpec.Image
	_, fresh := i.resolved[fullRef(named)]

	img, err := i.inspect(ctx, ref)
	if err != nil || img != nil && i.matchesPlatform(img, ref, s.Platform) || i.dryRun && (fresh || i.registryQueried[fullRef(named)]) {
		return img, err
	}

	if i.pullPolicy(s) == types.PullPolicyNever && ref == named {
		return nil, fmt.Errorf("image %s is not on this host, and is not to be pulled: build, load or pull it first", ref)
	}
	if pulls, err := i.announce("pull", ref); !pulls {
		return nil, err
	}
	return i.download(ctx, fullRef(ref), s.Platform, false)
}

// download fetches an image and returns it. Without a platform, that is this host's if the image has it, or else another host's.
func (i *imageResolver) download(ctx context.Context, ref, platform string, quiet bool) (*mobyimage.InspectResponse, error) {
	err := i.pull(ctx, ref, platform, quiet)
	if err == nil {
		return i.inspectNew(ctx, ref)
	}

	if platform == "" {
		if foreign := i.downloadForOtherPlatform(ctx, ref); foreign != "" {
			return i.inspectNew(ctx, foreign)
		}
	}
	return nil, err
}

func (i *imageResolver) pull(ctx context.Context, ref, platform string, quiet bool) error {
	o := imagecli.PullOptions{Platform: platform, Out: i.console.Out, Quiet: quiet || !i.console.Out.IsTerminal()}
	if err := imagecli.Pull(withManagedHeader(ctx), i.client, i.console, ref, o); err != nil {
		return fmt.Errorf("pull %s: %w", api.ShortImage(ref), err)
	}
	return nil
}

// withManagedHeader returns the context for a request whose image is the deploy's, and goes when no release needs it.
func withManagedHeader(ctx context.Context) context.Context {
	return console.WithHeader(ctx, api.ManagedHeader, "1")
}
