package images

import (
	"context"
	"slices"

	"github.com/distribution/reference"
	mobyimage "github.com/moby/moby/api/types/image"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/runtime/image"
)

// ImageList lists the images that match f, newest first.
func (i *Images) ImageList(ctx context.Context, _ bool, f filters.Set) ([]mobyimage.Summary, error) {
	if err := f.Only("reference", "label", "dangling", "before", "since", "until"); err != nil {
		return nil, err
	}

	all, err := i.cfg.Store.Images(ctx)
	if err != nil {
		return nil, err
	}

	span, err := i.span(ctx, f)
	if err != nil {
		return nil, err
	}

	dangling, err := f.Bool("dangling")
	if err != nil {
		return nil, err
	}

	slices.SortStableFunc(all, func(a, b image.Image) int { return b.Created.Compare(a.Created) })
	out := []mobyimage.Summary{}
	for _, img := range all {
		if !span.Contains(img.Created) || !f.Labels("label", img.Config.Config.Labels) || dangling != nil && !matchesDangling(img, *dangling) {
			continue
		}
		tags, digests := img.RepoTags, img.RepoDigests
		if len(f["reference"]) > 0 {
			if tags, digests = matching(img, f["reference"]); len(tags)+len(digests) == 0 {
				continue
			}
		}

		users := i.cfg.Users(img.ID)
		out = append(out, mobyimage.Summary{
			ID: img.ID, ParentID: img.Parent, RepoTags: tags, RepoDigests: digests, Created: img.Created.Unix(), Size: img.Size,
			Labels: img.Config.Config.Labels, Containers: int64(len(users)), SharedSize: -1, Manifests: manifests(img, users),
		})
	}
	return out, nil
}

// manifests summarizes an image's only local manifest: just one platform of a multi-platform image is stored.
func manifests(img image.Image, users []image.User) []mobyimage.ManifestSummary {
	m := mobyimage.ManifestSummary{
		ID: img.Target.Digest.String(), Available: true, Kind: mobyimage.ManifestKindImage,
		Descriptor: ocispec.Descriptor{MediaType: img.Target.MediaType, Digest: img.Target.Digest, Size: img.Target.Size},
		ImageData:  &mobyimage.ImageProperties{Platform: img.Config.Platform, Containers: []string{}},
	}
	m.Size.Content, m.Size.Total, m.ImageData.Size.Unpacked = img.Content, img.Content+img.Size, img.Size
	for _, u := range users {
		m.ImageData.Containers = append(m.ImageData.Containers, u.ID)
	}
	return []mobyimage.ManifestSummary{m}
}

// matchesDangling reports whether an image passes the filter dangling=wanted. As in docker, an image that has only a
// digest passes both values.
func matchesDangling(img image.Image, wanted bool) bool {
	if wanted {
		return len(img.RepoTags) == 0
	}
	return len(img.RepoTags)+len(img.RepoDigests) > 0
}

// span returns the range of creation times that the before, since and until filters allow.
func (i *Images) span(ctx context.Context, f filters.Set) (s filters.Span, err error) {
	for ref := range f["before"] {
		img, err := i.cfg.Store.Image(ctx, ref)
		if err != nil {
			return s, err
		}
		s.EndAt(img.Created)
	}
	for ref := range f["since"] {
		img, err := i.cfg.Store.Image(ctx, ref)
		if err != nil {
			return s, err
		}
		s.StartAt(img.Created)
	}

	for u := range f["until"] {
		until, err := filters.Until(u)
		if err != nil {
			return s, err
		}
		s.EndAt(until)
	}
	return s, nil
}

// matching returns the image's names that match a pattern of docker images --filter reference. A matching tag brings
// its repository's digests along.
func matching(img image.Image, patterns map[string]bool) (tags, digests []string) {
	matches := func(n reference.Named) bool {
		for p := range patterns {
			if ok, err := reference.FamiliarMatch(p, n); err == nil && ok {
				return true
			}
		}
		return false
	}

	repositories := map[string]bool{}
	for _, t := range img.RepoTags {
		if n, err := reference.ParseNormalizedNamed(t); err == nil && matches(n) {
			tags = append(tags, t)
			repositories[n.Name()] = true
		}
	}
	for _, d := range img.RepoDigests {
		if n, err := reference.ParseNormalizedNamed(d); err == nil && (repositories[n.Name()] || matches(n)) {
			digests = append(digests, d)
		}
	}
	return tags, digests
}
