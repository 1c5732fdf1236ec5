package images

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// This file has what minictl stack outdated needs to know of registries and hosts.

// RegistryManifests returns the digest that ref has in its registry, and the entries if that is an index. No host stands in.
func (i *Images) RegistryManifests(ctx context.Context, ref, registryAuth string) (digest.Digest, []ocispec.Descriptor, error) {
	auth, err := image.ParseAuth(registryAuth)
	if err != nil {
		return "", nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()

	root, entries, err := i.cfg.Registries.Manifests(ctx, ref, auth)
	if err != nil && ctx.Err() != nil {
		err = errdefs.ErrUnavailable.WithMessage(fmt.Sprintf("the registry of %s did not answer within %s", ref, registryTimeout))
	}
	return root, entries, err
}

// HeldManifests returns the entries of a pinned image, if that is an index. It asks no registry.
func (i *Images) HeldManifests(ctx context.Context, ref string) (entries []ocispec.Descriptor, isHeld bool) {
	for _, o := range i.offers(ctx, ref) {
		if index, err := i.readIndex(ctx, o); err == nil {
			return index.Manifests, true
		}
	}
	return nil, false
}

// readIndex reads the root of an offer. A single image's manifest gives an index without entries.
func (i *Images) readIndex(ctx context.Context, o offer) (index ocispec.Index, _ error) {
	ctx, cancel := context.WithTimeout(ctx, offerTimeout)
	defer cancel()

	blob, err := i.source(o, "").Open(ctx, o.Root.Digest, 0)
	if err != nil {
		return index, err
	}
	defer blob.Close()

	text, err := io.ReadAll(io.LimitReader(blob, maxRoot))
	if err != nil {
		return index, err
	}
	if digest.FromBytes(text) != o.Root.Digest {
		return index, fmt.Errorf("%s has sent something else for %s", o.node.Name, o.Root.Digest)
	}
	err = json.Unmarshal(text, &index)
	return index, err
}

// MadeInCluster returns the digests of the images that hosts have built, loaded or tagged under a tag, and not pushed.
func (i *Images) MadeInCluster(ctx context.Context, tag string) (digests []digest.Digest) {
	all := i.offers(ctx, tag)
	joined, _ := meaning(all)
	for _, o := range append(slices.Clip(all), joined) {
		if o.Local {
			digests = append(digests, o.Root.Digest)
		}
	}
	return digests
}
