package deploy

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/containerd/platforms"
	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/runtime/image"
)

// This file deals with clusters whose hosts have different architectures. An image reference is pinned if it includes a
// digest, and so always means the same image.

// otherPlatforms returns the cluster's platforms, such as linux/arm64, except for the platform of the local host: the
// host that the client talks to.
func (s *stackState) otherPlatforms() (names []string) {
	local := s.node(s.localNodeID).Description.Platform
	for _, node := range s.nodes {
		if node.Spec.Availability == swarm.NodeAvailabilityDrain {
			continue // a drained host runs nothing; that includes a witness, which only votes
		}
		if p := node.Description.Platform; p != local && p.Architecture != "" {
			names = append(names, platformOf(node))
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
}

func platformOf(node swarm.Node) string {
	p := node.Description.Platform
	return platforms.Format(platforms.Normalize(platforms.Platform{OS: p.OS, Architecture: p.Architecture}))
}

// checkBuildPlatform refuses to build an image that no host could run.
func (s *stackState) checkBuildPlatform(platform string) error {
	wanted, err := platforms.Parse(platform)
	if err != nil {
		return nil // the service names no platform, or the builder says what is wrong
	}

	var available []string
	for _, node := range s.nodes {
		if name := platformOf(node); node.Description.Platform.Architecture != "" && !slices.Contains(available, name) {
			available = append(available, name)
		}
	}
	if slices.Contains(available, wanted.OS+"/"+image.Processor(wanted)) {
		return nil
	}

	cure := "remove the platform from the compose file, or DOCKER_DEFAULT_PLATFORM from .env"
	if os.Getenv("DOCKER_DEFAULT_PLATFORM") == platform {
		cure = "your environment asks for that platform:\n  unset DOCKER_DEFAULT_PLATFORM"
	}
	slices.Sort(available)
	return fmt.Errorf("no host can run an image for %s, only for %s: %s", platform, strings.Join(available, ", "), cure)
}

// dropUnneededPlatform removes the platform label from a spec if all hosts have the same platform. The label would not
// affect placement there, but adding it would count as an update, which runs a completed job again.
func (s *stackState) dropUnneededPlatform(spec *swarm.ServiceSpec) {
	existing := s.service(spec.Name)
	if existing != nil && existing.Spec.Labels[api.LabelPlatform] == spec.Labels[api.LabelPlatform] {
		return // keep a label that the service already has: the hosts of its platform may only be drained
	}
	if len(s.otherPlatforms()) == 0 {
		delete(spec.Labels, api.LabelPlatform)
	}
}

// joinKey holds the arguments of an ImageJoin request, so that services with the same image share one request.
type joinKey struct {
	tag     string
	current string // the image that the service runs, if that was pinned from tag
}

// joinPlatforms handles a tag that hosts of different architectures have each built. The daemon joins their images
// into one multi-platform index for the service to run. For any other image, the result has no Ref.
func (r *imageResolver) joinPlatforms(ctx context.Context, service composefile.Service) (api.JoinedImage, error) {
	ref := imageOf(service.Spec)
	if isPinned(ref) || len(r.stack.otherPlatforms()) == 0 {
		return api.JoinedImage{}, nil
	}
	if joined, ok := r.joined[service.Spec.Name]; ok {
		return joined, nil
	}

	running := r.stack.runningImage(service.Spec)
	key := joinKey{tag: ref, current: running.ref}
	joined, isCached := r.joinCache[key]
	if !isCached {
		var err error
		if joined, err = r.cluster.ImageJoin(ctx, key.tag, key.current, r.dryRun); err != nil {
			return joined, err
		}
		r.joinCache[key] = joined
	}

	// As with any tag, a service keeps its current image unless another was requested later.
	keepsCurrent := running.ref != "" && !r.stack.requestTime(joined.Requests).After(running.taggedAt)
	if joined.Ref != "" && keepsCurrent {
		joined = api.JoinedImage{Ref: running.ref, Tagged: running.taggedAt}
	}
	r.joined[service.Spec.Name] = joined
	return joined, nil
}

// matchesPlatform reports whether img, the local host's image of ref, can be pinned for a service that asks for platform.
func (r *imageResolver) matchesPlatform(img *mobyimage.InspectResponse, ref, platform string) bool {
	wanted, err := platforms.Parse(platform)
	if err != nil {
		return true // the service names no platform
	}
	if platforms.Only(wanted).Match(platforms.Platform{OS: img.Os, Architecture: img.Architecture, Variant: img.Variant}) {
		return true
	}

	// If the platform belongs to other hosts, any image of a multi-platform index is enough. The service is pinned to
	// the index, and each host pulls its own image from the index.
	pinnedDigest := image.DigestOf(pinnedRef(ref, img))
	isPartOfIndex := pinnedDigest != "" && len(img.Manifests) > 0 && img.Manifests[0].ID != pinnedDigest.String()
	return isPartOfIndex && slices.Contains(r.stack.otherPlatforms(), wanted.OS+"/"+image.Processor(wanted))
}

// downloadForOtherPlatform pulls an image that only other hosts can run, because the deploy must read the image's VOLUME
// paths. It returns the pinned reference, or "" after any failure.
func (r *imageResolver) downloadForOtherPlatform(ctx context.Context, ref string) string {
	others := r.stack.otherPlatforms()
	if len(others) == 0 {
		return ""
	}

	// Pull by digest, so that no tag on the local host names an image that cannot run there.
	pinned, err := r.resolveInRegistry(ctx, ref)
	if err != nil {
		return ""
	}
	if err := r.reserve(ctx, pinned); err != nil {
		return ""
	}
	for _, platform := range others {
		const quiet = true
		if err := r.pull(ctx, pinned, platform, quiet); err == nil {
			return pinned
		}
	}
	return ""
}
