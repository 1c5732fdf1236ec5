package inuse

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// Tag returns the latest date that services and releases have for a tag, and the images that services have pinned it to. It goes by
// this host's copy of the state and leaves out what it cannot read, since a tag can be set without a cluster.
func (a *Checker) Tag(ctx context.Context, tag string) (last time.Time, pinned []string) {
	services, _ := object.Services(ctx, a.Store, false)
	releases, _ := object.Releases(ctx, a.Store, false)

	tag = image.TagOf(tag)
	dates := []time.Time{{}}
	for _, s := range services {
		c := s.Spec.TaskTemplate.ContainerSpec
		if c == nil || image.TagOf(c.Image) != tag || image.DigestOf(c.Image) == "" {
			continue
		}
		if pinned = append(pinned, c.Image); s.Spec.Labels[api.LabelStack] != "" {
			dates = append(dates, api.TaggedAt(s.Spec, s.Updated))
		}
	}

	for _, r := range releases {
		for _, img := range r.Images {
			if image.TagOf(img.Ref) == tag {
				dates = append(dates, img.Since, img.Built)
			}
		}
	}

	slices.Sort(pinned)
	return slices.MaxFunc(dates, time.Time.Compare), slices.Compact(pinned)
}
