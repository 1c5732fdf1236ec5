package inuse

import (
	"context"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// Workers may make these calls, so the answers are only about the images and tags that the caller names.
var (
	callNames  = rpc.Call[[]image.Name, Usage]{Name: "needs/names", Callers: rpc.Members, Idempotent: true}
	callOrigin = rpc.Call[string, image.Origin]{Name: "needs/origin", Callers: rpc.Members, Idempotent: true, MaxResponse: 4 << 10}
)

// Need is how long an image is needed.
type Need string

// The needs.
const (
	NotNeeded Need = ""
	Temporary Need = "passing" // until a task or a claim ends
	Lasting   Need = "lasting" // until a service or a stack changes
)

// Usage is what the cluster says of a host's names.
type Usage struct {
	Images  map[string]Need    `json:"images,omitempty"`  // by ID
	Claimed []string           `json:"claimed,omitempty"` // the tags that a deploy under way has reserved
	Tags    []image.ReleaseTag `json:"tags,omitempty"`    // those of which the host has the tag or the image
	// Deployed are the names' stacks that have a current release.
	Deployed []string `json:"deployed,omitempty"`
}

// Evaluate returns the leader's verdict on this host's names.
func (a *Checker) Evaluate(ctx context.Context, names []image.Name) (Usage, error) {
	return askManagers(ctx, a, callNames, names, a.evaluateLocally)
}

func (a *Checker) evaluateLocally(ctx context.Context, names []image.Name) (Usage, error) {
	s, err := loadState(ctx, a.Store, true)
	if err != nil {
		return Usage{}, err
	}
	return s.evaluate(names), nil
}

func (s *state) evaluate(names []image.Name) Usage {
	v := Usage{Images: map[string]Need{}}
	lasting := s.lastingImages()
	for ref := range s.neededImages() {
		for _, n := range image.Meant(names, ref) {
			if v.Images[n.ID] != Lasting {
				v.Images[n.ID] = Temporary
			}
			if lasting[ref] != "" {
				v.Images[n.ID] = Lasting
			}
		}
	}

	for _, reserved := range s.deploys {
		for _, ref := range reserved.Images {
			if image.IsPending(ref) && len(image.Meant(names, ref)) > 0 {
				v.Claimed = append(v.Claimed, ref)
			}
		}
	}

	for _, r := range s.currentReleases {
		if slices.ContainsFunc(names, func(n image.Name) bool { return n.Stack == r.Stack }) {
			v.Deployed = append(v.Deployed, r.Stack)
		}
		for _, t := range tagsOf(r) {
			if len(image.Meant(names, t.Ref))+len(image.Meant(names, image.TagOf(t.Ref))) > 0 {
				v.Tags = append(v.Tags, t)
			}
		}
	}
	return v
}

// tagsOf returns what a release means by each tag that it has.
func tagsOf(r *object.Release) (tags []image.ReleaseTag) {
	for _, img := range r.Images {
		tags = append(tags, image.ReleaseTag{Ref: img.Ref, Stack: r.Stack, Since: img.Since, Built: img.IsBuilt()})
	}
	for _, v := range r.Services {
		if ref := v.Image(); image.TagOf(ref) != "" && image.DigestOf(ref) != "" && r.Image(ref) == nil {
			tags = append(tags, image.ReleaseTag{Ref: ref, Stack: r.Stack})
		}
	}
	return tags
}

// Origin says how a pinned image has come into the cluster. If no manager tells, it is not known to be a stack's.
func (a *Checker) Origin(ctx context.Context, ref string) (o image.Origin) {
	switch {
	case image.DigestOf(ref) == "":
	case !a.Cluster.Self().IsWorker():
		o, _ = originOf(ctx, a.Store, ref, false) // a release is stored before its tasks
	case a.HasLeader():
		o, _ = askManagers(ctx, a, callOrigin, ref, a.originLocally)
	}
	return o
}

func (a *Checker) originLocally(ctx context.Context, ref string) (image.Origin, error) {
	return originOf(ctx, a.Store, ref, true)
}

func originOf(ctx context.Context, st store.Store, ref string, fresh bool) (o image.Origin, _ error) {
	releases, err := object.Releases(ctx, st, fresh)
	same := func(other string) bool { return strings.HasSuffix(other, "@"+image.DigestOf(ref).String()) }

	for _, r := range releases {
		o.Built = o.Built || slices.ContainsFunc(r.Images, func(img api.ReleaseImage) bool { return img.IsBuilt() && same(img.Ref) })
		o.Released = o.Released || o.Built || slices.ContainsFunc(r.Services, func(v api.ReleaseService) bool { return same(v.Image()) })
	}
	return o, err
}
