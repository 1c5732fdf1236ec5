package api

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
)

// A read-only path of a project that is too large for a config is uploaded as an image, which its services mount. Each edit adds a
// layer with the changed files. So the files reach any host, and are kept for rollbacks and in backups, as a built image is.

// UploadTag follows the name of such an image.
const UploadTag = ":upload"

// Such an image has these two entries at its root.
const (
	UploadFiles   = "files"           // the directory or the file
	UploadListing = "listing.json.gz" // describes those for the next deploy; only clients read it
)

// UploadRequest asks a host to make an image of a layer.
type UploadRequest struct {
	Tag     string
	Base    string // the image below the layer, if any
	Flatten bool   // merge all layers, with the new one, so that no hidden file stays
}

// MountedImages returns the sources of a container's mounts of images.
func MountedImages(spec *swarm.ContainerSpec) (refs []string) {
	for _, m := range spec.Mounts {
		if m.Type == mount.TypeImage {
			refs = append(refs, m.Source)
		}
	}
	return refs
}

// ImagesOf returns the images that a container runs and mounts. spec may be nil.
func ImagesOf(spec *swarm.ContainerSpec) []string {
	if spec == nil || spec.Image == "" {
		return nil
	}
	return append([]string{spec.Image}, MountedImages(spec)...)
}

// BuiltImages returns the images that deploys have built or uploaded for a release.
func (r *ReleaseSpec) BuiltImages() (refs []string) {
	for _, img := range r.Images {
		if img.IsBuilt() {
			refs = append(refs, img.Ref)
		}
	}

	// Images has one entry for a tag, but after a deploy of only some services, the others still mount an earlier upload.
	for _, service := range r.Services {
		for _, ref := range MountedImages(service.Spec.TaskTemplate.ContainerSpec) {
			tag, _, _ := strings.Cut(ref, "@")
			if strings.HasSuffix(tag, UploadTag) && !slices.Contains(refs, ref) {
				refs = append(refs, ref)
			}
		}
	}
	return refs
}
