package deploy

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// Left to itself, the builder takes its host's tag for a base if a user has set it, or if the registry fails. The running release may
// have been built through another host, on a base with later security fixes. This file keeps a build from going back behind that base.

// runningBase is a base image of the running release.
type runningBase struct {
	ref     string    // NAME:TAG@DIGEST
	ids     []string  // of all bases of the build
	builtAt time.Time // when the release's image was built on it
}

// findRunningBase returns the base with a tag that the latest of the running builds has, or nil.
func (r *imageResolver) findRunningBase(job *buildJob, tag string) (latest *runningBase) {
	services := r.stack.ownServices()
	for _, previous := range r.previousBuilds {
		isRun := slices.ContainsFunc(services, func(s swarm.Service) bool { return imageOf(s.Spec) == previous.Ref })
		// No service runs the image after compose down, or if it is only another's base.
		standsIn := r.stack.service(job.Service) == nil && image.TagOf(previous.Ref) == image.TagOf(job.Image)
		ref := find(previous.BaseRefs, func(ref *string) bool { return image.TagOf(*ref) == tag })
		if (isRun || standsIn) && ref != nil && (latest == nil || previous.Built.After(latest.builtAt)) {
			latest = &runningBase{ref: *ref, ids: previous.Bases, builtAt: previous.Built}
		}
	}
	return latest
}

// runsOnLaterBase reports whether a job's service runs a later build than previous, with another image for a base's tag. To reuse
// previous, as after a revert of the files, would go back behind that base.
func (r *imageResolver) runsOnLaterBase(job *buildJob, tag string, previous api.ReleaseImage) bool {
	service := r.stack.service(job.Service)
	if service == nil || imageOf(service.Spec) == previous.Ref {
		return false
	}
	running := find(r.previousBuilds, func(b *api.ReleaseImage) bool { return b.Ref == imageOf(service.Spec) })
	if running == nil || !running.Built.After(previous.Built) {
		return false
	}

	i := slices.IndexFunc(running.BaseRefs, func(ref string) bool { return image.TagOf(ref) == tag })
	return i >= 0 && i < len(running.Bases) && !slices.Contains(previous.Bases, running.Bases[i])
}

// chooseBase returns the image that a build must take for a base's tag, so that it is not older than the running release's. The result
// has no Ref if the builder can be left to itself.
func (r *imageResolver) chooseBase(ctx context.Context, job *buildJob, tag string) (resolvedImage, error) {
	running := r.findRunningBase(job, tag)
	_, isChecked := r.latestBases[tag]
	isForThisHost := job.Platform == "" || job.Platform == platformOf(r.stack.node(r.stack.localNodeID))
	if running == nil || isPinned(tag) || job.Pull || isChecked || !isForThisHost {
		return resolvedImage{}, nil // with the last three, only the registry's present image will do
	}

	stored, err := r.inspect(ctx, tag)
	if err != nil || stored != nil && (slices.Contains(running.ids, stored.ID) || pinnedRef(tag, stored) == running.ref) {
		return resolvedImage{}, err
	}
	hostTag, err := r.cluster.HostTag(ctx, tag)
	if err != nil || isAfterBuild(r.stack.requestTime(hostTag.Requests), running.builtAt) {
		return resolvedImage{}, err // the user has chosen the host's image since
	}
	isTaggedLater := stored != nil && isAfterBuild(stored.Metadata.LastTagTime, running.builtAt)

	var registryErr error
	if (stored == nil || hostTag.IsCachedBase) && r.options.pull != types.PullPolicyNever {
		var latest resolvedImage
		if latest, registryErr = r.fetchLatestBase(ctx, tag); registryErr == nil {
			return latest, nil
		}
	}

	chosen, err := r.fetchBase(ctx, running.ref)
	switch {
	case err != nil && isTaggedLater:
		return resolvedImage{}, ctx.Err()
	case err != nil:
		return resolvedImage{}, fmt.Errorf("no host has the running release's base any more, and this host's may be older: %w\n"+
			"To get the present one:\n    minictl pull %s\nTo take this host's all the same:\n    minictl tag %[2]s %[2]s", err, api.ShortImage(tag))
	case stored != nil && (stored.Architecture != chosen.local.Architecture || isCreatedBefore(chosen.local, stored)):
		return resolvedImage{}, nil
	case isTaggedLater && !isCreatedBefore(stored, chosen.local):
		return resolvedImage{}, nil
	case registryErr != nil:
		r.console.Warn([]string{fmt.Sprintf("%s stays on the running release's %s, which may be out of date: %v",
			job.Service, api.ShortImage(tag), registryErr)})
	default:
		fmt.Fprintf(r.console.Out, "Note: %s stays on the running release's %s, because this host's is older\n", job.Service, api.ShortImage(tag))
	}
	return chosen, nil
}

// fetchLatestBase gets the registry's present image for a tag. It pulls by digest, because another host's outdated copy may stand in
// for a tag.
func (r *imageResolver) fetchLatestBase(ctx context.Context, tag string) (resolvedImage, error) {
	latest, err := r.resolveInRegistry(ctx, tag)
	if err != nil {
		return resolvedImage{}, err
	}
	return r.fetchBase(ctx, latest)
}

// fetchBase gets a pinned base from the registry or from another host, unless this host has it.
func (r *imageResolver) fetchBase(ctx context.Context, ref string) (resolvedImage, error) {
	if err := r.reserve(ctx, ref); err != nil {
		return resolvedImage{}, err
	}
	img, err := r.inspect(ctx, ref)
	if err == nil && img == nil {
		const quiet = false
		img, err = r.download(ctx, ref, "", quiet)
	}
	return resolvedImage{ReleaseImage: api.ReleaseImage{Ref: ref}, local: img}, err
}

// isCreatedBefore compares the dates that two images give themselves. An image may have none.
func isCreatedBefore(a, b *mobyimage.InspectResponse) bool {
	createdA, errA := time.Parse(time.RFC3339Nano, a.Created)
	createdB, errB := time.Parse(time.RFC3339Nano, b.Created)
	return errA == nil && errB == nil && createdA.Before(createdB)
}
