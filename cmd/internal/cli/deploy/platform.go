package deploy

import (
	"context"
	"slices"

	"github.com/containerd/platforms"
	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/runtime/image"
)

// otherPlatforms returns those of the hosts that have another processor than the one which the deploy talks to. Drained hosts, such
// as witnesses, run nothing.
func (s *stackState) otherPlatforms() (out []string) {
	own := s.node(s.localNodeID).Description.Platform
	for _, n := range s.nodes {
		if p := n.Description.Platform; p != own && p.Architecture != "" && n.Spec.Availability != swarm.NodeAvailabilityDrain {
			out = append(out, platforms.Format(platforms.Normalize(platforms.Platform{OS: p.OS, Architecture: p.Architecture})))
		}
	}

	slices.Sort(out)
	return slices.Compact(out)
}

// dropUnneededPlatform removes a service's platform if it has no hosts to choose between. A new label would be an update, which runs a job
// again. A service that has it keeps it, since its hosts may only be drained.
func (s *stackState) dropUnneededPlatform(spec *swarm.ServiceSpec) {
	there := s.service(spec.Name)
	has := there != nil && there.Spec.Labels[api.LabelPlatform] == spec.Labels[api.LabelPlatform]
	if !has && len(s.otherPlatforms()) == 0 {
		delete(spec.Labels, api.LabelPlatform)
	}
}

// joinKey is what services with one image have in common, so that the hosts are asked once.
type joinKey struct{ ref, current string }

// joinPlatforms returns the image that a service gets if hosts of several processors have each built its tag, or else nothing. As with any tag, a
// service keeps its image unless that was set later.
func (i *imageResolver) joinPlatforms(ctx context.Context, s composefile.Service) (api.JoinedImage, error) {
	ref := s.Spec.TaskTemplate.ContainerSpec.Image
	if image.DigestOf(ref) != "" || image.IsID(ref) || len(i.stack.otherPlatforms()) == 0 {
		return api.JoinedImage{}, nil
	}
	if j, asked := i.joined[s.Spec.Name]; asked {
		return j, nil
	}

	there, current := i.stack.service(s.Spec.Name), ""
	if isPinnedFromTag(there, ref) {
		current = there.Spec.TaskTemplate.ContainerSpec.Image
	}

	question := joinKey{ref, current}
	j, asked := i.joinCache[question]
	if !asked {
		var err error
		if j, err = i.cluster.ImageJoin(ctx, ref, current, i.dryRun); err != nil {
			return j, err
		}
		i.joinCache[question] = j
	}

	if j.Ref != "" && current != "" && !j.Tagged.After(taggedAt(there)) {
		j = api.JoinedImage{Ref: current, Tagged: taggedAt(there)}
	}
	i.joined[s.Spec.Name] = j
	return j, nil
}

// matchesPlatform reports whether this host's image of ref will do for the platform that a service names, if it names one. Where that is only other
// hosts', any part of an index does: they take their own.
func (i *imageResolver) matchesPlatform(img *mobyimage.InspectResponse, ref, platform string) bool {
	want, err := platforms.Parse(platform)
	if err != nil || platforms.Only(want).Match(platforms.Platform{OS: img.Os, Architecture: img.Architecture, Variant: img.Variant}) {
		return true
	}

	index := image.DigestOf(pinnedRef(ref, img))
	isPart := index != "" && len(img.Manifests) > 0 && img.Manifests[0].ID != index.String()
	return isPart && slices.Contains(i.stack.otherPlatforms(), want.OS+"/"+image.Processor(want))
}

// downloadForOtherPlatform fetches an image that only other hosts can run, and returns its pinned reference, or "". The deploy has to see it to
// know its volumes. It goes by the digest, so that no tag here names what cannot run here.
func (i *imageResolver) downloadForOtherPlatform(ctx context.Context, ref string) string {
	others := i.stack.otherPlatforms()
	if len(others) == 0 {
		return ""
	}

	ref, err := i.resolveInRegistry(ctx, ref)
	if err == nil {
		err = i.reserve(ctx, ref)
	}
	if err != nil || !slices.ContainsFunc(others, func(p string) bool { return i.pull(ctx, ref, p, true) == nil }) {
		return ""
	}
	return ref
}
