package inuse

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// Workers may make these calls, so the responses are only about the images and tags that the caller names.
var (
	callNames  = rpc.Call[[]image.Name, Usage]{Name: "needs/names", Callers: rpc.Members, Idempotent: true}
	callOrigin = rpc.Call[string, image.Origin]{Name: "needs/origin", Callers: rpc.Members, Idempotent: true, MaxResponse: 4 << 10}
)

// Need says for how long an image is needed.
type Need string

// The values of Need.
const (
	NotNeeded Need = ""
	Temporary Need = "passing" // until a task or a deploy ends
	Lasting   Need = "lasting" // until a service or a stack changes
)

// Usage says how the cluster uses the image names (tags and digest references) of one host.
type Usage struct {
	// Images has the host's needed images, by ID.
	Images map[string]Need `json:"images,omitempty"`
	// Old has those of Images that only old releases need.
	Old map[string]OldRelease `json:"old,omitempty"`
	// Claimed lists the host's temporary tags under which running deploys keep their builds.
	Claimed []string `json:"claimed,omitempty"`
	// Tags lists the tags of the stacks' current releases, if the host has either the tag or the image.
	Tags []image.ReleaseTag `json:"tags,omitempty"`
	// Deployed lists the stacks that own one of the host's names, and have a current release or are previews. Only the other
	// stacks' tags stay when no release needs them.
	Deployed []string `json:"deployed,omitempty"`
}

// Evaluate returns the usage of this host's image names, according to the leader's state.
func (c *Checker) Evaluate(ctx context.Context, names []image.Name) (Usage, error) {
	return askManagers(ctx, c, callNames, names, c.evaluateLocally)
}

// evaluateLocally serves callNames on a manager.
func (c *Checker) evaluateLocally(ctx context.Context, names []image.Name) (Usage, error) {
	s, err := c.sharedCache().loadState(ctx, c.Store, true)
	if err != nil {
		return Usage{}, err
	}
	return s.evaluate(names), nil
}

func (s *state) evaluate(names []image.Name) Usage {
	usage := Usage{Images: s.needsByImageID(names), Old: s.onlyOfOldReleases(names)}
	hostHas := func(ref string) bool { return len(image.Meant(names, ref)) > 0 }

	for _, reserved := range s.deploys {
		for _, ref := range reserved.Images {
			if image.IsPending(ref) && hostHas(ref) {
				usage.Claimed = append(usage.Claimed, ref)
			}
		}
	}

	for _, name := range names {
		if strings.HasPrefix(name.Stack, previewPrefix) {
			usage.Deployed = append(usage.Deployed, name.Stack)
		}
	}

	for _, release := range s.currentReleases {
		if slices.ContainsFunc(names, func(name image.Name) bool { return name.Stack == release.Stack }) {
			usage.Deployed = append(usage.Deployed, release.Stack)
		}
		for _, tag := range releaseTags(release) {
			if hostHas(tag.Ref) || hostHas(image.TagOf(tag.Ref)) {
				usage.Tags = append(usage.Tags, tag)
			}
		}
	}
	return usage
}

// needsByImageID returns the longest need of each needed image among names.
func (s *state) needsByImageID(names []image.Name) map[string]Need {
	needs := map[string]Need{}
	lasting := s.lastingImages()
	for ref := range s.neededImages() {
		for _, name := range image.Meant(names, ref) {
			if lasting[ref] != "" {
				needs[name.ID] = Lasting
			} else if needs[name.ID] == NotNeeded {
				needs[name.ID] = Temporary
			}
		}
	}

	for _, release := range s.releases {
		for _, id := range basesOf(release) {
			if slices.ContainsFunc(names, func(name image.Name) bool { return name.ID == id }) {
				needs[id] = Lasting
			}
		}
	}
	return needs
}

// previewPrefix has a colon, which no stack's name has.
const previewPrefix = "preview:"

// ownerOf returns the image.Name.Stack of a release's tags. Those of a preview say so themselves, because a host may hear of the
// preview's end only when the cluster has no record of it any more.
func ownerOf(release *object.Release) string {
	if slices.ContainsFunc(release.Services, func(s api.ReleaseService) bool { return api.IsTemporary(s.Spec.Labels) }) {
		return previewPrefix + release.Stack
	}
	return release.Stack
}

// releaseTags returns the tags that a release uses, each with the digest that the release has pinned it to.
func releaseTags(release *object.Release) []image.ReleaseTag {
	var tags []image.ReleaseTag
	for _, img := range release.Images {
		tag := image.ReleaseTag{Ref: img.Ref, Stack: ownerOf(release), Since: img.Since, Built: img.IsBuilt()}
		// A preview moves only the tags that are named after it. Production would take its image from any other.
		if strings.HasPrefix(tag.Stack, previewPrefix) && !strings.HasPrefix(img.Ref, release.Stack+"-") {
			tag.Since = time.Time{}
		}
		tags = append(tags, tag)
	}

	// release.Images has only the images that a deploy has built or pulled. The services' other tags get no date.
	for _, service := range release.Services {
		for _, ref := range api.ImagesOf(service.Spec.TaskTemplate.ContainerSpec) {
			isPinnedTag := image.TagOf(ref) != "" && image.DigestOf(ref) != ""
			if isPinnedTag && release.Image(ref) == nil {
				tags = append(tags, image.ReleaseTag{Ref: ref, Stack: ownerOf(release)})
			}
		}
	}
	return tags
}

// Origin says whether a reference with a digest is part of a stack's release, and whether a deploy has built the image.
// It returns the zero value if that cannot be found out.
func (c *Checker) Origin(ctx context.Context, ref string) image.Origin {
	if image.DigestOf(ref) == "" {
		return image.Origin{}
	}

	var origin image.Origin
	if !c.Cluster.Self().IsWorker() {
		// A manager need not ask the leader: a release is stored before the tasks that pull its images.
		origin, _ = loadOrigin(ctx, c.Store, ref, false)
	} else if c.HasLeader() {
		origin, _ = askManagers(ctx, c, callOrigin, ref, c.originLocally)
	}
	return origin
}

// originLocally serves callOrigin on a manager.
func (c *Checker) originLocally(ctx context.Context, ref string) (image.Origin, error) {
	return loadOrigin(ctx, c.Store, ref, true)
}

// loadOrigin searches all releases for the digest of ref. With fresh, the store first catches up with the leader.
func loadOrigin(ctx context.Context, st store.Store, ref string, fresh bool) (image.Origin, error) {
	releases, err := object.Releases(ctx, st, fresh)
	digestSuffix := "@" + image.DigestOf(ref).String()

	var origin image.Origin
	for _, release := range releases {
		for _, built := range release.BuiltImages() {
			if strings.HasSuffix(built, digestSuffix) {
				origin.Built = true
				origin.Released = true
			}
		}
		for _, service := range release.Services {
			for _, used := range api.ImagesOf(service.Spec.TaskTemplate.ContainerSpec) {
				origin.Released = origin.Released || strings.HasSuffix(used, digestSuffix)
			}
		}
	}
	return origin, err
}
