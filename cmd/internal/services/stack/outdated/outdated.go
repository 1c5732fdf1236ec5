// Package outdated compares the images that stacks run, and the bases that those were built on, with what their tags name in the
// registries. It pulls nothing.
package outdated

import (
	"cmp"
	"context"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/image"
)

// Images asks the registries and the hosts.
type Images interface {
	// RegistryManifests returns the digest that ref has in its registry, and the entries if that is an index.
	RegistryManifests(ctx context.Context, ref, registryAuth string) (digest.Digest, []ocispec.Descriptor, error)
	// HeldManifests returns the entries of a pinned image that a host has, if that is an index.
	HeldManifests(ctx context.Context, ref string) (entries []ocispec.Descriptor, isHeld bool)
	// MadeInCluster returns the digests of the images that hosts have built, loaded or tagged under a tag, and not pushed.
	MadeInCluster(ctx context.Context, tag string) []digest.Digest
}

// parallelTags bounds the tags that are looked up at a time.
const parallelTags = 16

// Find returns the images whose tags have moved or cannot be checked, sorted by stack, service and tag.
func Find(ctx context.Context, images Images, state State) (found []api.OutdatedImage) {
	var uses []use
	for _, service := range state.Services {
		uses = append(uses, state.usesOf(service)...)
	}
	byTag := map[string][]*use{}
	for n, u := range uses {
		if u.Error == "" {
			byTag[u.Tag] = append(byTag[u.Tag], &uses[n])
		}
	}

	var lookups errgroup.Group
	lookups.SetLimit(parallelTags)
	for tag, ofTag := range byTag {
		lookups.Go(func() error {
			checkTag(ctx, images, tag, ofTag, state.credentialsFor(ofTag))
			return nil
		})
	}
	_ = lookups.Wait() // each use has its own error

	for _, u := range uses {
		if u.Available != "" || u.Error != "" {
			found = append(found, u.OutdatedImage)
		}
	}
	slices.SortFunc(found, func(a, b api.OutdatedImage) int {
		return cmp.Or(cmp.Compare(a.Stack, b.Stack), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Tag, b.Tag))
	})
	return found
}

// checkTag sets Available or Error in those uses of a tag that are not known to be up to date.
func checkTag(ctx context.Context, images Images, tag string, uses []*use, credentials []string) {
	// A loaded image may be a registry's, as after minictl adopt. So the registry is asked for every tag.
	latest, err := lookUp(ctx, images, tag, credentials)
	if err != nil {
		made := images.MadeInCluster(ctx, tag)
		// Docker Hub denies a repository that does not exist.
		isUnpublished := errdefs.IsNotFound(err) || errdefs.IsUnauthorized(err) && image.RegistryOf(tag) == "docker.io"
		if isUnpublished && len(made) > 0 {
			return // also if a host has built the tag again since the deploy
		}
		uses = slices.DeleteFunc(uses, func(u *use) bool { return slices.Contains(made, u.Running) })
	}

	entriesOf := map[digest.Digest][]ocispec.Descriptor{}
	for _, u := range uses {
		switch {
		case err != nil:
			u.Error = apierror.Sentence(err)
		case u.Running == "":
			u.Error = "the digest that it has is not recorded"
		case u.Running != latest.root:
			if _, isRead := entriesOf[u.Running]; !isRead {
				entriesOf[u.Running] = runningEntries(ctx, images, tag+"@"+u.Running.String(), latest.auth)
			}
			if !latest.hasAll(manifestsFor(u.Running, entriesOf[u.Running], u.platforms)) {
				u.Available = latest.root
			}
		}
	}
}

// published is what a tag names in its registry.
type published struct {
	root    digest.Digest
	entries []ocispec.Descriptor // if root is an index
	auth    string               // the credentials that the registry has accepted
}

// lookUp asks the registry for a tag. It goes on to the next credentials only after a denial: stored ones may have expired.
func lookUp(ctx context.Context, images Images, tag string, credentials []string) (p published, err error) {
	for _, p.auth = range credentials {
		if p.root, p.entries, err = images.RegistryManifests(ctx, tag, p.auth); !errdefs.IsUnauthorized(err) {
			break
		}
	}
	return p, err
}

// hasAll reports whether the tag still leads to each of the manifests.
func (p published) hasAll(manifests []digest.Digest) bool {
	for _, manifest := range manifests {
		if manifest != p.root && !slices.ContainsFunc(p.entries, func(d ocispec.Descriptor) bool { return d.Digest == manifest }) {
			return false
		}
	}
	return true
}

// runningEntries returns the entries of a pinned image, if that is an index. If nobody has it any more, it counts as a single image,
// which its tag has left.
func runningEntries(ctx context.Context, images Images, ref, auth string) []ocispec.Descriptor {
	entries, isHeld := images.HeldManifests(ctx, ref)
	if !isHeld {
		_, entries, _ = images.RegistryManifests(ctx, ref, auth)
	}
	return entries
}

// manifestsFor returns the manifests that hosts of some platforms take from an image. Without one for those, as after FROM --platform,
// all count.
func manifestsFor(root digest.Digest, entries []ocispec.Descriptor, wanted []ocispec.Platform) (manifests []digest.Digest) {
	if len(entries) == 0 {
		return []digest.Digest{root}
	}

	for _, platform := range wanted {
		match := platforms.Only(platform)
		var best *ocispec.Descriptor
		for _, entry := range entries {
			if entry.Platform != nil && match.Match(*entry.Platform) && (best == nil || match.Less(*entry.Platform, *best.Platform)) {
				best = &entry
			}
		}
		if best != nil {
			manifests = append(manifests, best.Digest)
		}
	}
	if len(manifests) == 0 {
		for _, entry := range entries {
			manifests = append(manifests, entry.Digest)
		}
	}
	return manifests
}
