package inuse

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// OldRelease names a release (a deployed version of a stack) that is older than the stack's previous release. A host
// that is short of disk space may delete the release's images.
type OldRelease struct {
	Stack  string `json:"stack"`
	Number int    `json:"number"`
}

// imagesOf returns the references of the images that a release has built, pulled, run or mounted.
func imagesOf(release *object.Release) (refs []string) {
	for _, img := range release.Images {
		refs = append(refs, img.Ref)
	}
	for _, service := range release.Services {
		refs = append(refs, api.ImagesOf(service.Spec.TaskTemplate.ContainerSpec)...)
	}
	return refs
}

// basesOf returns the IDs of the images that a release's builds have read. A user may prune them, since no replica needs them.
func basesOf(release *object.Release) (ids []string) {
	for _, img := range release.Images {
		ids = append(ids, img.Bases...)
	}
	return ids
}

// onlyOfOldReleases returns the images among names that only old releases need, by ID, each with the newest such release.
func (s *state) onlyOfOldReleases(names []image.Name) map[string]OldRelease {
	if len(s.oldReleases) == 0 {
		return nil
	}

	// Work out which images would be needed if the old releases did not exist.
	recent := *s
	recent.releases = slices.DeleteFunc(slices.Clone(s.releases), func(r *object.Release) bool { return slices.Contains(s.oldReleases, r) })
	stillNeeded := recent.needsByImageID(names)

	old := map[string]OldRelease{}
	for _, release := range s.oldReleases {
		for _, ref := range slices.Concat(imagesOf(release), basesOf(release)) {
			for _, name := range image.Meant(names, ref) {
				if stillNeeded[name.ID] == NotNeeded && release.Number > old[name.ID].Number {
					old[name.ID] = OldRelease{Stack: release.Stack, Number: release.Number}
				}
			}
		}
	}
	return old
}
