package stack

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// StackBuilds returns the built images of a stack's kept releases and of the one under way, the latest release's first.
func (k *Stacks) StackBuilds(ctx context.Context, name string) ([]api.ReleaseImage, error) {
	h, err := k.loadRecord(ctx, name, false)
	if err == nil {
		err = k.loadSpecs(ctx, h)
	}

	out := []api.ReleaseImage{}
	for _, number := range slices.Backward(slices.Sorted(maps.Keys(h.specs))) {
		for _, img := range h.specs[number].Images {
			if img.IsBuilt() && !slices.ContainsFunc(out, img.Equal) {
				out = append(out, img)
			}
		}
	}
	return out, err
}

// withImages completes the images of a release that is to follow last, which may be nil. A tag that a deploy has once brought goes on
// following the services, also back to a release that knows nothing of it. Each says since when it has its image.
func withImages(r api.ReleaseSpec, last *api.ReleaseSpec, now time.Time) *api.ReleaseSpec {
	if last == nil {
		last = &api.ReleaseSpec{}
	}

	r.Images = slices.Clone(r.Images)
	for _, was := range last.Images {
		tag := image.TagOf(was.Ref)
		runs := find(r.Services, func(v *api.ReleaseService) bool {
			return image.TagOf(v.Image()) == tag && image.DigestOf(v.Image()) != ""
		})

		switch {
		case runs == nil, slices.ContainsFunc(r.Images, func(img api.ReleaseImage) bool { return image.TagOf(img.Ref) == tag }):
		case runs.Image() == was.Ref:
			r.Images = append(r.Images, was)
		default:
			r.Images = append(r.Images, api.ReleaseImage{Ref: runs.Image(), Built: was.Built})
		}
	}

	for _, was := range last.Images {
		now = image.After(now, was.Since)
	}

	for i, img := range r.Images {
		if r.Images[i].Since = now; last.Image(img.Ref) != nil {
			r.Images[i].Since = last.Image(img.Ref).Since
		}
	}
	return &r
}

// dateImages returns the date at which the new images of a release get their tags: after all that the cluster knows for those tags.
func (k *Stacks) dateImages(ctx context.Context, r, last *api.ReleaseSpec) time.Time {
	images := withImages(*r, last, time.Now()).Images
	dates := make([]time.Time, len(images))

	var asking sync.WaitGroup
	for i, img := range images {
		if dates[i] = img.Since; k.LastDate != nil && (last == nil || last.Image(img.Ref) == nil) {
			asking.Go(func() { dates[i] = k.LastDate(ctx, image.TagOf(img.Ref), img.IsBuilt()) })
		}
	}

	asking.Wait()
	return image.After(time.Now(), dates...).UTC()
}

// labelImages dates the services that get an image which their deploy has brought.
func labelImages(s *clusterState, r *api.ReleaseSpec, at time.Time) {
	for _, v := range r.Services {
		there := s.service(v.Spec.Name)
		if r.Image(v.Image()) != nil && (there == nil || there.Spec.TaskTemplate.ContainerSpec.Image != v.Image()) {
			v.Spec.Labels[api.LabelTagged] = at.Format(time.RFC3339Nano)
		}
	}
}

// noteImages gives the current release the images of a deploy that runs the same services, and reports whether that is news. So
// the next deploy knows of a build that has given the same image from other inputs.
func (h *history) noteImages(images []api.ReleaseImage) bool {
	number, spec := h.Current().Number, *h.lastDeployedSpec()
	spec.Images = slices.Clone(spec.Images)

	var news bool
	for _, img := range images {
		if !slices.ContainsFunc(spec.Images, img.Equal) {
			spec.Images = slices.DeleteFunc(spec.Images, func(o api.ReleaseImage) bool { return image.TagOf(o.Ref) == image.TagOf(img.Ref) })
			spec.Images, news = append(spec.Images, img), true
		}
	}

	if news && !slices.Contains(h.added, number) {
		h.added = append(h.added, number)
	}
	h.specs[number] = &spec
	return news
}
