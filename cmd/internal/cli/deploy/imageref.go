package deploy

import (
	"cmp"
	"time"

	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/runtime/image"
)

// imageOf returns the image reference in a service's spec.
func imageOf(spec swarm.ServiceSpec) string { return spec.TaskTemplate.ContainerSpec.Image }

// isPinned reports whether ref always means the same image, because it has a digest or is an image ID.
func isPinned(ref string) bool { return image.DigestOf(ref) != "" || image.IsID(ref) }

// fullRef adds the implied tag "latest" to a reference, so that references can be compared.
func fullRef(ref string) string {
	if isPinned(ref) {
		return ref
	}
	return cmp.Or(image.TagOf(ref), ref)
}

// pinnedRef returns NAME:TAG@DIGEST with img's digest. It returns ref unchanged if ref is already pinned or img is nil.
func pinnedRef(ref string, img *mobyimage.InspectResponse) string {
	if img == nil || isPinned(ref) {
		return ref
	}
	return image.TagOf(ref) + "@" + digestOf(img, ref)
}

// isPinnedFromTag reports whether a service, which may be nil, runs an image of the form tag@DIGEST.
func isPinnedFromTag(service *swarm.Service, tag string) bool {
	if service == nil || image.DigestOf(tag) != "" {
		return false
	}
	current := imageOf(service.Spec)
	return image.DigestOf(current) != "" && image.TagOf(current) == image.TagOf(tag)
}

// taggedAt returns when the image that a service runs got its tag.
func (s *stackState) taggedAt(service *swarm.Service) time.Time {
	return s.TaggedAt(service.Spec, service.UpdatedAt)
}

// digestOf returns the digest to pin img to. It prefers the digest in ref's registry repository, which covers all
// platforms, to the digest of the local image.
func digestOf(img *mobyimage.InspectResponse, ref string) string {
	for _, d := range img.RepoDigests {
		if image.Repository(d) == image.Repository(ref) {
			return image.DigestOf(d).String()
		}
	}

	if len(img.Manifests) > 0 {
		return img.Manifests[0].ID
	}
	return img.ID
}
