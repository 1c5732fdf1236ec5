package deploy

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// A stack's releases (its numbered versions) record a cache key for each image that a deploy has built. If a later deploy
// computes the same key, it reuses the image and does not run the builder at all.

// setCacheKeys computes the digests of a job's files and base images, unless some input is unknown.
//
// The key must be the same through every host. So it covers only the bases that this deploy produces or that the job
// always pulls. hasNewerBase checks the other bases.
func (r *imageResolver) setCacheKeys(ctx context.Context, job *buildJob, inputs *buildInputs) {
	if inputs.Digest == "" {
		return
	}

	bases := map[string]string{}
	for name, ref := range inputs.Images {
		pinned, isPinned := inputs.pinnedBases[name]
		switch {
		case job.Pull && !isPinned:
			// After an error there is no key, so the builder runs and reports the problem.
			bases[name], _ = r.resolveInRegistry(ctx, ref)
		case job.Pull || r.isInCacheKey(*inputs, name):
			bases[name] = pinned
		}
	}

	for _, ref := range bases {
		if ref == "" {
			return
		}
	}

	keyOf := func(files digest.Digest) digest.Digest { return digest.FromString(fmt.Sprintf("%s %q", files, bases)) }
	inputs.cacheKey = keyOf(inputs.Digest)
	for _, files := range inputs.Equivalents {
		inputs.lookupKeys = append(inputs.lookupKeys, keyOf(files), prebuiltKey(job, keyOf(files)))
	}
}

// isInCacheKey reports whether a base is one that this deploy produces, and that a deploy without --pull always would produce too.
func (r *imageResolver) isInCacheKey(inputs buildInputs, name string) bool {
	_, isPinned := inputs.pinnedBases[name]
	_, isFromPullFlag := r.latestBases[fullRef(inputs.Images[name])]
	return isPinned && !isFromPullFlag
}

// findCachedBuild returns an image that was built from the same inputs, and fetches it to the daemon's host if necessary.
// The result has no Ref if the image must be built.
func (r *imageResolver) findCachedBuild(ctx context.Context, job *buildJob, inputs buildInputs) (resolvedImage, error) {
	if inputs.cacheKey == "" || r.forceBuild {
		return resolvedImage{}, nil
	}

	cached := r.matchingBuild(job, inputs)
	if cached.Ref == "" {
		return resolvedImage{}, nil
	}
	if isOutdated, err := r.hasNewerBase(ctx, job, inputs, cached); err != nil || isOutdated {
		return resolvedImage{}, err
	}

	if err := r.reserve(ctx, cached.Ref); err != nil {
		return resolvedImage{}, err
	}
	img, err := r.inspect(ctx, cached.Ref)
	if err != nil {
		return resolvedImage{}, err
	}
	if img == nil && !r.dryRun {
		const quiet = true
		img, err = r.download(ctx, cached.Ref, "", quiet)
		if err != nil {
			// No host has the image any more. That is only a cache miss, unless the command was interrupted.
			return resolvedImage{}, ctx.Err()
		}
	}
	return resolvedImage{ReleaseImage: cached, local: img}, nil
}

// matchingBuild returns the latest build from the same inputs, or the zero value. If the service has been rolled back to such a build
// on other bases, it returns that one.
func (r *imageResolver) matchingBuild(job *buildJob, inputs buildInputs) api.ReleaseImage {
	service := r.stack.service(job.Service)

	var latest, running api.ReleaseImage
	for _, previous := range r.previousBuilds {
		if !slices.Contains(inputs.lookupKeys, previous.Inputs) {
			continue
		}
		if previous.Built.After(latest.Built) {
			latest = previous
		}
		if service != nil && previous.Ref == imageOf(service.Spec) && previous.Built.After(running.Built) {
			running = previous
		}
	}

	if running.Ref != "" && !slices.Equal(running.Bases, latest.Bases) {
		return running
	}
	return latest
}

// isRetaggedSince reports whether a user has requested another image for the job's tag since builtAt, for example with
// compose build --no-cache. The builder must then run, because its cache holds the image that the user expects.
func (r *imageResolver) isRetaggedSince(ctx context.Context, job *buildJob, builtAt time.Time) bool {
	img, _ := r.inspect(ctx, job.Image) // after an error, the cached build is good enough
	if img == nil || r.wasBuilt(pinnedRef(job.Image, img)) {
		return false
	}
	requested, _ := r.requestedAt(ctx, job.Image)
	return requested.After(builtAt)
}

// buildTime returns the time to record for a build that has finished now. Even if a clock is wrong, the result is later
// than the times that findCachedBuild and isRetaggedSince will compare it with.
func (r *imageResolver) buildTime(ctx context.Context, job *buildJob, keys []digest.Digest, now time.Time) time.Time {
	for _, previous := range r.previousBuilds {
		if slices.Contains(keys, previous.Inputs) {
			now = image.After(now, previous.Built)
		}
	}
	if img, _ := r.inspect(ctx, job.Image); img != nil { // after an error, at worst the next deploy builds again
		now = image.After(now, img.Metadata.LastTagTime)
	}
	return now.UTC()
}

// wasBuilt reports whether an earlier deploy of the stack has built the image with ref's digest.
func (r *imageResolver) wasBuilt(ref string) bool {
	return slices.ContainsFunc(r.previousBuilds, func(previous api.ReleaseImage) bool {
		return image.DigestOf(previous.Ref) == image.DigestOf(ref)
	})
}
