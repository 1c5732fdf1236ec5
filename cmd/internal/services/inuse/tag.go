package inuse

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// Tag returns the latest date that the stacks' services and releases have recorded for an image tag, and the references
// (TAG@DIGEST) to which services have pinned the tag. Hosts compare such dates to tell which image of a tag is the newest.
func (c *Checker) Tag(ctx context.Context, tag string) (latest time.Time, pinned []string) {
	// Tagging must work without a cluster, so only the local store is read, and errors are ignored.
	services, _ := object.Services(ctx, c.Store, false)
	releases, _ := object.Releases(ctx, c.Store, false)

	tag = image.TagOf(tag)
	var dates []time.Time
	for _, service := range services {
		container := service.Spec.TaskTemplate.ContainerSpec
		pinsTag := container != nil && image.TagOf(container.Image) == tag && image.DigestOf(container.Image) != ""
		if !pinsTag {
			continue
		}

		pinned = append(pinned, container.Image)
		if stack := service.Spec.Labels[api.LabelStack]; stack != "" {
			dates = append(dates, object.LocalStack(ctx, c.Store, stack).TaggedAt(service.Spec, service.Updated))
		}
	}

	for _, release := range releases {
		for _, img := range release.Images {
			if image.TagOf(img.Ref) == tag {
				dates = append(dates, img.Since, img.Built)
			}
		}
	}

	if len(dates) > 0 {
		latest = slices.MaxFunc(dates, time.Time.Compare)
	}
	slices.Sort(pinned)
	return latest, slices.Compact(pinned)
}
