package deploy

import (
	"context"
	"errors"
	"slices"

	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/build"
	"github.com/minictl/minictl/runtime/image"
)

// A deploy runs the image that compose build has made, until the files change. Mostly the builder's cache yields that image again. If
// it would not, as after --build-arg, the image has build.LabelSources.

// findPrebuilt returns the image that compose build has made from a job's present files. Otherwise the result has no Ref.
func (r *imageResolver) findPrebuilt(ctx context.Context, job *buildJob, inputs buildInputs) (resolvedImage, error) {
	img, err := r.inspect(ctx, job.Image)
	if err != nil || img == nil || r.forceBuild {
		return resolvedImage{}, err
	}
	ref := pinnedRef(job.Image, img)
	existing := r.stack.service(job.Service)
	isRunning := existing != nil && imageOf(existing.Spec) == ref
	isNew := existing == nil
	if existing != nil && !isRunning {
		requested, err := r.requestedAt(ctx, job.Image)
		if err != nil {
			return resolvedImage{}, err
		}
		isNew = requested.After(r.stack.taggedAt(existing))
	}
	previous := find(r.previousBuilds, func(b *api.ReleaseImage) bool { return b.Ref == ref })

	isOfTheseFiles := sourcesOf(img) == inputs.Sources
	// A plain compose build may bring back the image of an earlier release.
	isEarlierBuild := existing != nil && previous != nil && slices.Contains(inputs.lookupKeys, previous.Inputs)
	switch {
	case !r.hasTaggedBases(ctx, inputs):
		return resolvedImage{}, nil
	case isRunning && isOfTheseFiles && previous != nil && previous.Inputs == "" && !job.NoCache:
		return resolvedImage{ReleaseImage: *previous, local: img}, nil // findCachedBuild has no key for it
	case !isNew || (!isOfTheseFiles && !isEarlierBuild):
		return resolvedImage{}, nil
	}

	if err := r.reserve(ctx, ref); err != nil {
		return resolvedImage{}, err
	}
	inputs.cacheKey = prebuiltKey(job, inputs.cacheKey)
	return r.describeBuild(ctx, job, inputs, img, job.Image)
}

// hasTaggedBases reports whether the bases that this deploy has chosen are those which compose build finds under their tags.
func (r *imageResolver) hasTaggedBases(ctx context.Context, inputs buildInputs) bool {
	for name, pinned := range inputs.pinnedBases {
		tag := inputs.Images[name]
		base, _ := r.inspect(ctx, tag) // after an error, the builder runs
		if base == nil || image.DigestOf(pinnedRef(tag, base)) != image.DigestOf(pinned) {
			return false
		}
	}
	return true
}

// prebuiltKey returns the cache key for an image of compose build. Another service with the same files must not find it.
func prebuiltKey(job *buildJob, cacheKey digest.Digest) digest.Digest {
	if cacheKey == "" {
		return ""
	}
	return digest.FromString(cacheKey.String() + " " + job.Image)
}

// hasOwnBuild reports whether a tag names an image that the compose files alone would not yield.
func (r *imageResolver) hasOwnBuild(ctx context.Context, tag string) bool {
	img, _ := r.inspect(ctx, tag) // findPrebuilt reports the error
	return sourcesOf(img) != ""
}

// checkLostArguments refuses a build that would replace an image which has had --build-arg.
func (r *imageResolver) checkLostArguments(ctx context.Context, job *buildJob) error {
	if r.forceBuild || job.NoCache || r.isProbe || !r.hasOwnBuild(ctx, job.Image) {
		return nil
	}
	return errors.New("it is out of date, and a new build would lack the --build-arg of minictl compose build: " +
		"repeat that command first, or add --build to build with the compose files' arguments alone")
}

func sourcesOf(img *mobyimage.InspectResponse) digest.Digest {
	if img == nil || img.Config == nil {
		return ""
	}
	return digest.Digest(img.Config.Labels[build.LabelSources])
}
