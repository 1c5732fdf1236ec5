package deploy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/runtime/image"
)

// The builder looks a base image up in its registry whenever it runs. This file decides whether a new base alone is a reason to run it,
// and applies --pull to bases. The bases are not part of the cache key, so a deploy without the flag finds a build that had it.

// pullBaseIfDue fetches the registry's current image for the base of a build, if the deploy has --pull always.
func (r *imageResolver) pullBaseIfDue(ctx context.Context, job *buildJob, ref string) error {
	tag := fullRef(ref)
	_, isResolved := r.resolved[tag]
	if r.options.pull != types.PullPolicyAlways || isPinned(tag) || isResolved {
		return nil
	}

	stored, err := r.inspect(ctx, tag)
	if err != nil {
		return err
	}
	latest, err := r.latestBase(ctx, tag)
	if errdefs.IsNotFound(err) && stored != nil {
		r.console.Warn([]string{fmt.Sprintf("%s stays on this host's %s, which its registry does not have", job.Service, ref)})
		return nil
	}
	if err != nil {
		return err
	}

	if r.dryRun {
		return r.planBasePull(job, pinnedRef(tag, stored), latest)
	}
	isForThisHost := job.Platform == "" || job.Platform == platformOf(r.stack.node(r.stack.localNodeID))
	if !isForThisHost || pinnedRef(tag, stored) == latest {
		return nil // the host's tag cannot hold the base of another platform, which the builder pulls by itself
	}
	if service := find(r.services, func(s *composefile.Service) bool { return fullRef(imageOf(s.Spec)) == tag }); service != nil {
		// The service follows the tag, which must therefore not move before the release has succeeded.
		return r.pullIfDue(ctx, *service)
	}
	return r.downloadBase(ctx, tag, latest)
}

// latestBase returns a tag with the digest that it has in its registry. A deploy asks once for each tag.
func (r *imageResolver) latestBase(ctx context.Context, tag string) (string, error) {
	if latest, isKnown := r.latestBases[tag]; isKnown {
		return latest, nil
	}

	latest, err := r.resolveInRegistry(ctx, tag)
	if err == nil {
		r.latestBases[tag] = latest
	}
	return latest, err
}

// planBasePull is the dry run of a base's pull. It compares latest with the base of the job's last build, so that the plan is the same
// through every host. Without that record it takes stored, which is the host's tag, pinned if it exists.
func (r *imageResolver) planBasePull(job *buildJob, stored, latest string) error {
	tag := image.TagOf(latest)
	current := stored
	last := find(r.previousBuilds, func(b *api.ReleaseImage) bool { return image.TagOf(b.Ref) == image.TagOf(job.Image) })
	if last != nil {
		if used := find(last.BaseRefs, func(ref *string) bool { return image.TagOf(*ref) == tag }); used != nil {
			current = *used
		}
	}

	switch {
	case current == latest:
		return nil
	case !isPinned(current):
		return r.announce("pull", tag)
	}
	return r.announceMovedTag(tag)
}

// downloadBase pulls a base's tag, which means the pinned reference latest.
func (r *imageResolver) downloadBase(ctx context.Context, tag, latest string) error {
	if err := r.announce("pull", tag); err != nil {
		return err
	}
	if err := r.reserve(ctx, latest); err != nil {
		return err
	}

	const quiet = false
	_, err := r.download(ctx, tag, "", quiet)
	if image.LacksPlatform(err) {
		return nil // FROM --platform may name one that the image has, so the builder decides
	}
	return err
}

// basesToPin returns the bases that the builder must take as they are, by their names in the Dockerfile. With --pull never, these
// include all that the host has.
func (r *imageResolver) basesToPin(ctx context.Context, job *buildJob, inputs buildInputs) (map[string]string, error) {
	bases := maps.Clone(inputs.pinnedBases)
	for name, ref := range inputs.Images {
		if bases[name] != "" || isPinned(ref) {
			continue
		}

		chosen, err := r.chooseBase(ctx, job, fullRef(ref))
		if err != nil {
			return nil, err
		}
		job.chosenBases[fullRef(ref)] = chosen
		stored, err := r.inspect(ctx, ref)
		switch {
		case err != nil:
			return nil, err
		case chosen.Ref != "":
			bases[name] = chosen.Ref
		case stored != nil && r.options.pull == types.PullPolicyNever && !job.Pull:
			bases[name] = pinnedRef(ref, stored)
		}
	}
	return bases, nil
}

// hasNewerBase reports whether one of its bases makes a previous build of a job outdated.
func (r *imageResolver) hasNewerBase(ctx context.Context, job *buildJob, inputs buildInputs, previous api.ReleaseImage) (bool, error) {
	for name, ref := range inputs.Images {
		if r.isInCacheKey(inputs, name) {
			continue
		}
		if r.runsOnLaterBase(job, fullRef(ref), previous) {
			return true, nil
		}
		if isNewer, err := r.isBaseNewer(ctx, fullRef(ref), previous); err != nil || isNewer {
			return isNewer, err
		}
	}
	return false, nil
}

// isBaseNewer reports whether --pull always has found another image for a base since a previous build, or one was requested for the stack.
func (r *imageResolver) isBaseNewer(ctx context.Context, tag string, previous api.ReleaseImage) (bool, error) {
	stored, err := r.inspect(ctx, tag)
	if err != nil {
		return false, err
	}
	usedStored := stored != nil && slices.Contains(previous.Bases, stored.ID)

	if latest, isChecked := r.latestBases[tag]; isChecked {
		// A tag also moves if only its image for another platform is new, and then the ID stays.
		usedLatest := slices.Contains(previous.BaseRefs, latest) || (usedStored && pinnedRef(tag, stored) == latest)
		return !usedLatest, nil
	}

	if stored == nil || usedStored {
		return false, nil
	}
	hostTag, err := r.cluster.HostTag(ctx, tag)
	if err != nil || isAfterBuild(r.stack.requestTime(hostTag.Requests), previous.Built) {
		return err == nil, err
	}
	if !hostTag.IsCachedBase && stored.Metadata.LastTagTime.After(previous.Built) {
		r.passOver(tag, stored)
	}
	return false, nil
}

// isAfterBuild reports whether a time, which is zero for never, is later than a build. A build time in the future cannot show which came
// first, so the build then counts as the earlier.
func isAfterBuild(t, builtAt time.Time) bool {
	return !t.IsZero() && (t.After(builtAt) || builtAt.After(time.Now()))
}
