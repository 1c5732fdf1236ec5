package planning

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/runtime/image"
)

// A release (one version of a stack) lists the images that deploys have built or pulled for it, as NAME:TAG@DIGEST.
// While the release is the stack's current one, the hosts point each of these tags to its digest. Each entry also has a
// tag time, Since, which tells whether the entry is newer than another assignment of the same tag. This file maintains
// that list.

// WithImageTags returns a copy of release with a complete list of images. An image that the previous release lists keeps
// its tag time, and any other image gets tagTime. previous may be nil.
func WithImageTags(release api.ReleaseSpec, previous *api.ReleaseSpec, tagTime time.Time) *api.ReleaseSpec {
	if previous == nil {
		previous = &api.ReleaseSpec{}
	}

	// Carry over the previous release's tags, so that each tag keeps pointing to the image that its service runs. That
	// includes a rollback to a release which does not list the tag.
	release.Images = slices.Clone(release.Images)
	for _, oldImage := range previous.Images {
		tag := image.TagOf(oldImage.Ref)
		ref := pinnedImageWithTag(release.Services, tag)
		if ref == "" || slices.ContainsFunc(release.Images, hasTag(tag)) {
			// No service uses the tag any more, or the release lists the tag itself.
			continue
		}

		if ref == oldImage.Ref {
			release.Images = append(release.Images, oldImage)
		} else {
			release.Images = append(release.Images, api.ReleaseImage{Ref: ref, Built: oldImage.Built})
		}
	}

	// New tag times must be later than the old ones, even if the clock has gone back.
	for _, oldImage := range previous.Images {
		tagTime = image.After(tagTime, oldImage.Since)
	}

	for i, img := range release.Images {
		if unchanged := previous.Image(img.Ref); unchanged != nil {
			release.Images[i].Since = unchanged.Since
		} else {
			release.Images[i].Since = tagTime
		}
	}
	return &release
}

// pinnedImageWithTag returns the first of the services' image references that has the given tag and a digest, or "".
func pinnedImageWithTag(services []api.ReleaseService, tag string) string {
	for _, service := range services {
		for _, ref := range api.ImagesOf(service.Spec.TaskTemplate.ContainerSpec) {
			if image.TagOf(ref) == tag && image.DigestOf(ref) != "" {
				return ref
			}
		}
	}
	return ""
}

// hasTag returns a predicate that matches the images with the given tag.
func hasTag(tag string) func(api.ReleaseImage) bool {
	return func(img api.ReleaseImage) bool { return image.TagOf(img.Ref) == tag }
}

// SetTagTimes gives tagTime to each image that this deploy has built or pulled, and that a service changes to. That keeps a host's
// older image with the same tag from replacing the service's image later.
func SetTagTimes(state *State, release *api.ReleaseSpec, tagTime time.Time) {
	for _, service := range release.Services {
		current := state.Service(service.Spec.Name)
		imageChanges := current == nil || current.Spec.TaskTemplate.ContainerSpec.Image != service.Image()
		if imageChanges && release.Image(service.Image()) != nil {
			release.TagTimes[service.Image()] = tagTime
		}
	}
}

// updateCurrentImages merges images into the current release's list, and reports whether the list has changed. It is for
// a deploy that adds no release: a build may produce the same image from different inputs, and the next deploy needs to
// know those inputs.
func updateCurrentImages(h *records.History, images []api.ReleaseImage) (changed bool) {
	spec := *h.LastDeployedSpec()
	spec.Images = slices.Clone(spec.Images)

	for _, img := range images {
		if slices.ContainsFunc(spec.Images, img.Equal) {
			continue
		}
		spec.Images = slices.DeleteFunc(spec.Images, hasTag(image.TagOf(img.Ref)))
		spec.Images = append(spec.Images, img)
		changed = true
	}

	if changed {
		h.SetSpec(h.Current().Number, &spec)
	}
	return changed
}
