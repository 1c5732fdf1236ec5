package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/containerd/containerd/v2/core/content"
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
	blobs, err := newSpool(ctx, s.client.ContentStore(), s.leaseBlob)
	if err != nil {
		return nil, err
	}
	index, err := ingestArchive(ctx, blobs, in)
	if err != nil {
		return nil, err
	}

	var idx ocispec.Index
	if err := readJSON(ctx, blobs, index, &idx); err != nil {
		return nil, fmt.Errorf("read index: %w: %w", err, errdefs.ErrInvalidArgument)
	}

	groups := byName(idx.Manifests) // each group is one image, with an entry for each platform
	if len(groups) == 0 {
		return nil, fmt.Errorf("the archive holds none: %w", errdefs.ErrInvalidArgument)
	}
	l := &load{store: s, blobs: blobs, match: match, out: &lockedProgress{p: p}}
	return l.run(ctx, groups)
}

// unpackers is how many of an archive's images are unpacked at once. Much of the time goes to waiting for the disk.
const unpackers = 4

// load is the state of loading one archive, after it has been read.
type load struct {
	store   *Store
	blobs   *spool
	match   platforms.MatchComparer
	out     image.Progress
	recheck recheck
}

// unpackedImage is an image of an archive that only lacks its name.
type unpackedImage struct {
	id       string
	manifest ocispec.Descriptor
	skipped  []string // its other platforms
}

// run unpacks the images, and names them in the archive's order up to the first that fails.
func (l *load) run(ctx context.Context, groups [][]ocispec.Descriptor) (loaded []string, _ error) {
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// Each image is unpacked by whoever asks for it first.
	unpacks := make([]func() (unpackedImage, error), len(groups))
	queue := make(chan int, len(groups))
	for i, entries := range groups {
		unpacks[i] = sync.OnceValues(func() (unpackedImage, error) { return l.unpack(ctx, entries) })
		queue <- i
	}
	close(queue)
	for range unpackers {
		workers.Go(func() {
			for i := range queue {
				_, _ = unpacks[i]() // the loop below gets the result
			}
		})
	}

	for i, entries := range groups {
		img, err := unpacks[i]()
		if err != nil {
			return loaded, err
		}
		ref, err := l.name(ctx, img, archiveName(entries[0].Annotations))
		if err != nil {
			return loaded, err
		}
		loaded = append(loaded, ref)
	}
	return loaded, nil
}

// ingestArchive validates an archive while storing its blobs, and returns its index.
func ingestArchive(ctx context.Context, blobs content.Store, in io.Reader) (ocispec.Descriptor, error) {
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

	index, err := archive.ImportIndex(ctx, blobs, pr)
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

// unpack stores and unpacks one image.
func (l *load) unpack(ctx context.Context, entries []ocispec.Descriptor) (img unpackedImage, err error) {
	if ctx.Err() != nil {
		return img, context.Cause(ctx)
	}
	if img.manifest, img.skipped, err = choosePlatform(ctx, l.blobs, entries, l.match); err != nil {
		return img, err
	}

	s := l.store
	_, err = s.storeAndTie(ctx, func(ctx context.Context) (ocispec.Descriptor, error) {
		return img.manifest, l.blobs.storeImage(ctx, img.manifest)
	})
	if err != nil {
		return img, err
	}
	if err := s.checkPlatform(ctx, img.manifest, l.match); err != nil {
		return img, err
	}

	img.id, err = s.assemble(ctx, img.manifest, layerHooks{out: l.out, recheck: &l.recheck, done: func(_ int, layer ocispec.Descriptor) {
		l.out.Status("Loading layer", image.ShortID(layer.Digest.String()), layer.Size, layer.Size)
	}})
	return img, err
}

// name gives an image its name from the archive, which may be empty. It returns that name, or else the ID.
func (l *load) name(ctx context.Context, img unpackedImage, name string) (ref string, err error) {
	s, p, id, m := l.store, l.out, img.id, img.manifest
	if len(img.skipped) > 0 {
		p.Stream(fmt.Sprintf("Skipped %s: an image has one platform here; choose it with --platform\n", strings.Join(img.skipped, ", ")))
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
