package imagestore

import (
	"context"
	"maps"
	"slices"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/remotes"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// DeclaredVolumes returns the paths that an image at its registry declares with VOLUME, or none if the registry does not tell.
func (t *Transfers) DeclaredVolumes(ctx context.Context, ref string, auth *image.Auth) []string {
	name, err := image.ParseName(ref)
	if err != nil {
		return nil
	}

	resolver := t.registries.resolver(name, auth)
	resolved, root, err := resolver.Resolve(ctx, name.String())
	if err != nil {
		return nil
	}
	f, err := resolver.Fetcher(ctx, resolved)
	if err != nil {
		return nil
	}
	return volumesOf(ctx, t.storedFirst(f), root)
}

// volumesOf returns the sorted VOLUME paths of an image. Of an index, the first platform that can be read stands for all.
func volumesOf(ctx context.Context, f remotes.Fetcher, root ocispec.Descriptor) []string {
	index := ocispec.Index{Manifests: []ocispec.Descriptor{root}}
	if images.IsIndexType(root.MediaType) {
		if index = (ocispec.Index{}); fetchJSON(ctx, f, root, &index) != nil {
			return nil
		}
	}

	for _, d := range slices.DeleteFunc(index.Manifests, isAttestation) {
		var m ocispec.Manifest
		var c ocispec.Image
		if fetchJSON(ctx, f, d, &m) == nil && fetchJSON(ctx, f, m.Config, &c) == nil {
			return slices.Sorted(maps.Keys(c.Config.Volumes))
		}
	}
	return nil
}
