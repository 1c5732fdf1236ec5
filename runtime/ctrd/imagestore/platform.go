package imagestore

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// byName groups the entries of an archive's index into images. Entries with one name and a platform each are one image.
func byName(entries []ocispec.Descriptor) (groups [][]ocispec.Descriptor) {
	place := map[string]int{} // index in groups, by image name
	for _, d := range slices.DeleteFunc(entries, isAttestation) {
		if name := archiveName(d.Annotations); name != "" && d.Platform != nil {
			if i, ok := place[name]; ok {
				groups[i] = append(groups[i], d)
				continue
			}
			place[name] = len(groups)
		}
		groups = append(groups, []ocispec.Descriptor{d})
	}
	return groups
}

// choosePlatform returns the best manifest of an image in an archive, and the other platforms that match.
func choosePlatform(
	ctx context.Context, cs content.Store, entries []ocispec.Descriptor, match platforms.MatchComparer,
) (best ocispec.Descriptor, skipped []string, err error) {
	stored, err := storedManifests(ctx, cs, entries)
	if err != nil {
		return best, nil, err
	}
	if len(stored) == 1 {
		return bare(stored[0]), nil, nil // the caller checks the platform in the image's configuration
	}

	found := rank(stored, match)
	if len(found) == 0 {
		return best, nil, fmt.Errorf("%s: the archive has no manifest for the platform: %w", entries[0].Digest, errdefs.ErrNotFound)
	}

	for _, d := range found[1:] {
		if d.Platform != nil {
			skipped = append(skipped, platforms.Format(*d.Platform))
		}
	}
	return bare(found[0]), skipped, nil
}

// storedManifests returns the manifests at or below entries. It leaves out absent ones: docker saves an image's whole index,
// but only the platforms that it has pulled.
func storedManifests(ctx context.Context, cs content.Store, entries []ocispec.Descriptor) (out []ocispec.Descriptor, _ error) {
	seen := map[digest.Digest]bool{}
	for queue := slices.Clone(entries); len(queue) > 0; queue = queue[1:] {
		d := queue[0]
		if _, err := cs.Info(ctx, d.Digest); errdefs.IsNotFound(err) || isAttestation(d) || seen[d.Digest] {
			continue
		}
		seen[d.Digest] = true

		if !images.IsIndexType(d.MediaType) {
			out = append(out, d)
			continue
		}

		var idx ocispec.Index
		if err := readJSON(ctx, cs, d, &idx); err != nil {
			return nil, fmt.Errorf("read index: %w", err)
		}
		queue = append(queue, idx.Manifests...)
	}
	return out, nil
}

// rank returns the manifests that match, the best first.
func rank(manifests []ocispec.Descriptor, match platforms.MatchComparer) []ocispec.Descriptor {
	found := slices.DeleteFunc(manifests, func(d ocispec.Descriptor) bool {
		return isAttestation(d) || d.Platform != nil && !match.Match(*d.Platform)
	})

	slices.SortStableFunc(found, func(a, b ocispec.Descriptor) int {
		switch {
		case a.Platform == nil || b.Platform == nil:
			return 0
		case match.Less(*a.Platform, *b.Platform):
			return -1
		case match.Less(*b.Platform, *a.Platform):
			return 1
		}
		return 0
	})
	return found
}
