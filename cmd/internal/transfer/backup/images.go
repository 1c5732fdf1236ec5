package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/history"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/site"
	"github.com/minictl/minictl/runtime/image/bundle"
)

// collectedImages are the images for a backup. Each text names an image, and gives the reason.
type collectedImages struct {
	archive bundle.Builder
	missing []string // the images that a service needs, and that could not be read
	leftOut []string // the images that no host has, or that only a rollback needs
}

// collectImages finds the services' images, and the images that were built or uploaded for the kept releases.
// It asks no registry: one that gives an image today may refuse it on the day of a restore.
func (b *Backups) collectImages(ctx context.Context, manifest *site.Manifest) collectedImages {
	images := collectedImages{archive: b.cfg.Images.NewBundle()}
	seen := map[string]bool{}
	add := func(ref string, failures *[]string) {
		if seen[ref] {
			return
		}
		seen[ref] = true
		err := images.archive.Add(ctx, ref)
		if errors.Is(err, bundle.ErrNowhere) {
			failures = &images.leftOut
		}
		if err != nil {
			*failures = append(*failures, describeImage(ref, err))
		}
	}

	for _, service := range manifest.Services {
		for _, ref := range api.ImagesOf(service.Spec.TaskTemplate.ContainerSpec) {
			add(ref, &images.missing)
		}
	}
	for _, release := range manifest.Releases() {
		for _, ref := range release.BuiltImages() {
			add(ref, &images.leftOut)
		}
	}
	return images
}

func describeImage(ref string, err error) string {
	return "image " + api.ShortImage(ref) + ": " + untrusted.Line(err.Error())
}

// addImages adds the file of the images, if there are any.
func (s *saver) addImages(ctx context.Context) {
	images := s.collectImages(ctx, s.manifest)
	s.missing = append(s.missing, images.missing...)
	s.manifest.LeftOut = append(s.manifest.LeftOut, images.leftOut...)
	archive := images.archive
	if len(archive.Images()) == 0 {
		return
	}

	described, _ := json.Marshal(archive.Images()) // the manifest has them too, and reports an error
	file := &dataFile{
		name:        history.ImagesFile,
		subject:     "the images",
		label:       "images",
		size:        archive.Size(),
		fingerprint: digest.FromBytes(described).Encoded(), // the digests in there determine all blobs
		write:       archive.Write,
	}
	file.finish = func() string {
		file.isFlawed = len(archive.Unreadable()) > 0
		s.noteUnreadable(archive.Unreadable())
		s.manifest.Images = archive.Images()
		return fmt.Sprintf("Saved %d", len(s.manifest.Images))
	}
	s.files = append(s.files, file)
}

// noteUnreadable records the images that the archive lacks. As in collectImages, only a service's image makes the backup partial.
func (s *saver) noteUnreadable(causes map[string]error) {
	for _, ref := range slices.Sorted(maps.Keys(causes)) {
		needsImage := func(service *object.Service) bool {
			return slices.Contains(api.ImagesOf(service.Spec.TaskTemplate.ContainerSpec), ref)
		}
		if slices.ContainsFunc(s.manifest.Services, needsImage) {
			s.missing = append(s.missing, describeImage(ref, causes[ref]))
		} else {
			s.manifest.LeftOut = append(s.manifest.LeftOut, describeImage(ref, causes[ref]))
		}
	}
}
