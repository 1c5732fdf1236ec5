package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/images/archive"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// Load loads the images of a docker save or OCI layout archive, which may be compressed. An empty platform selects the
// best match for this host. It returns the names of the loaded images, or the IDs of unnamed ones, even on error.
func (s *Store) Load(ctx context.Context, in io.Reader, platform string, p image.Progress) (loaded []string, err error) {
	match := anyOf() // accepts every platform, and prefers this host's
	if platform != "" {
		want, err := platforms.Parse(platform)
		if err != nil {
			return nil, fmt.Errorf("load images: %w: %w", err, errdefs.ErrInvalidArgument)
		}
		match = platforms.Only(want)
	}

	ctx, release, err := s.lease(ctx) // keeps the blobs from garbage collection until the images have names
	if err != nil {
		return nil, fmt.Errorf("load images: %w", err)
	}
	defer release()

	err = s.withSpaceGuard(ctx, func(ctx context.Context) error {
		loaded, err = s.load(ctx, in, match, p)
		return err
	})
	if err != nil {
		return loaded, fmt.Errorf("load images: %w", err)
	}
	return loaded, nil
}

func (s *Store) load(ctx context.Context, in io.Reader, match platforms.MatchComparer, p image.Progress) (loaded []string, err error) {
	index, err := s.ingestArchive(ctx, in)
	if err != nil {
		return nil, err
	}

	var idx ocispec.Index
	if err := readJSON(ctx, s.client.ContentStore(), index, &idx); err != nil {
		return nil, fmt.Errorf("read index: %w: %w", err, errdefs.ErrInvalidArgument)
	}

	rechecked := map[string]bool{}
	for _, entries := range byName(idx.Manifests) { // each group is one image, with an entry for each platform
		ref, err := s.loadOne(ctx, entries, match, rechecked, p)
		if err != nil {
			return loaded, err
		}
		loaded = append(loaded, ref)
	}

	if len(loaded) == 0 {
		return nil, fmt.Errorf("the archive holds none: %w", errdefs.ErrInvalidArgument)
	}
	return loaded, nil
}

// ingestArchive validates an archive while storing its blobs, and returns its index.
func (s *Store) ingestArchive(ctx context.Context, in io.Reader) (ocispec.Descriptor, error) {
	flat, err := decompress(ctx, in)
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	defer flat.Close()

	pr, pw := io.Pipe()
	checked := make(chan error, 1)
	go func() {
		err := image.CopyArchive(pw, contextReader{ctx, flat})
		pw.CloseWithError(err)
		checked <- err
	}()

	index, err := archive.ImportIndex(ctx, s.client.ContentStore(), pr)
	// Unblock the goroutine if the import has stopped reading. Its error counts only if it has rejected the archive.
	pr.CloseWithError(errors.New("the archive was read only in part"))
	if refused := <-checked; refused != nil && errdefs.IsInvalidArgument(refused) {
		return index, refused
	}
	if err != nil {
		return index, fmt.Errorf("%w: %w", err, errdefs.ErrInvalidArgument)
	}
	return index, nil
}

// isAttestation reports whether an index entry is build provenance rather than an image.
func isAttestation(d ocispec.Descriptor) bool {
	return d.Annotations["vnd.docker.reference.type"] != "" || d.Annotations[images.AnnotationManifestSubject] != ""
}

// loadOne loads one image and returns its name in the archive, or else its ID.
func (s *Store) loadOne(
	ctx context.Context, entries []ocispec.Descriptor, match platforms.MatchComparer, rechecked map[string]bool, p image.Progress,
) (ref string, err error) {
	m, skipped, err := choosePlatform(ctx, s.client.ContentStore(), entries, match)
	if err != nil {
		return "", err
	}

	if err := s.checkPlatform(ctx, m, match); err != nil {
		return "", err
	}

	id, err := s.assemble(ctx, m, layerHooks{out: p, rechecked: rechecked, done: func(_ int, l ocispec.Descriptor) {
		p.Status("Loading layer", image.ShortID(l.Digest.String()), l.Size, l.Size)
	}})
	if err != nil {
		return "", err
	}

	name := archiveName(entries[0].Annotations)
	if len(skipped) > 0 {
		p.Stream(fmt.Sprintf("Skipped %s: an image has one platform here; choose it with --platform\n", strings.Join(skipped, ", ")))
	}
	if name == "" {
		if err := s.nameDangling(ctx, id, m); err != nil {
			return "", err
		}
		p.Stream("Loaded image ID: " + id + "\n")
		return id, nil
	}

	displaced, err := s.setName(ctx, name, m, map[string]string{})
	if err != nil {
		return "", err
	}
	if displaced != "" && displaced != id {
		p.Stream(fmt.Sprintf("The image %s already exists, renaming the old one with ID %s to empty string\n",
			image.Familiar(name), displaced))
	}

	p.Stream("Loaded image: " + image.Familiar(name) + "\n")
	return image.Familiar(name), nil
}

// checkPlatform rejects an image whose platform does not match.
func (s *Store) checkPlatform(ctx context.Context, target ocispec.Descriptor, match platforms.MatchComparer) error {
	d, err := s.describe(ctx, target)
	if err != nil {
		return err
	}
	if img := d.image; !match.Match(platforms.Normalize(img.Config.Platform)) {
		return fmt.Errorf("image %s is for another platform than the one asked for: %s: %w",
			image.ShortID(img.ID), platforms.Format(img.Config.Platform), errdefs.ErrNotFound)
	}
	return nil
}

// archiveName returns a manifest's normalized name, or "". It ignores a bare tag, which the OCI annotation often holds.
func archiveName(annotations map[string]string) string {
	name := annotations[images.AnnotationImageName]
	if name == "" {
		if name = annotations[ocispec.AnnotationRefName]; !strings.ContainsAny(name, ":/") {
			return ""
		}
	}
	n, err := image.Normalize(name)
	if err != nil {
		return ""
	}
	return n
}
