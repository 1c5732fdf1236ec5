package deploy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// All stacks share a host's tags, and a tag is out of date if the last deploy went through another host. So a tag's image replaces the
// one that a stack runs, or has built on, only if it was requested for that stack later. image.Requests has the rule.

// runningImage is the image that a stack has for a tag.
type runningImage struct {
	ref      string    // NAME:TAG@DIGEST; empty if the stack does not run the tag
	taggedAt time.Time // see api.StackSite.TagTimes
}

// runningImage returns the image that a service runs under the tag of its spec. A service that is new to the tag gets the newest image
// that the stack's other services run.
func (s *stackState) runningImage(spec swarm.ServiceSpec) (running runningImage) {
	tag := imageOf(spec)
	if existing := s.service(spec.Name); isPinnedFromTag(existing, tag) {
		return runningImage{imageOf(existing.Spec), s.taggedAt(existing)}
	}

	for _, other := range s.ownServices() {
		followsTag := isPinnedFromTag(&other, tag) && !isPinned(other.Spec.Labels[api.LabelStackImage])
		if followsTag && (running.ref == "" || s.taggedAt(&other).After(running.taggedAt)) {
			running = runningImage{imageOf(other.Spec), s.taggedAt(&other)}
		}
	}
	return running
}

// requestedAt returns when the image of one of the local host's tags was last requested for this stack, or zero.
func (r *imageResolver) requestedAt(ctx context.Context, tag string) (time.Time, error) {
	hostTag, err := r.cluster.HostTag(ctx, fullRef(tag))
	return r.stack.requestTime(hostTag.Requests), err
}

func (s *stackState) requestTime(requests image.Requests) time.Time {
	return requests.For(s.name, s.Policy.Protected)
}

// passOver records that the stack does not take img, the local host's image of a tag, although that was tagged later.
func (r *imageResolver) passOver(tag string, img *mobyimage.InspectResponse) {
	deploy := "minictl deploy -p " + r.stack.name
	update := deploy + " --pull always"
	if len(img.RepoDigests) == 0 { // no registry has it
		update = fmt.Sprintf("minictl tag %s %[1]s && %[2]s", tag, deploy)
	}
	r.passedOver[fullRef(tag)] = update
}

// notePassedOver tells the user how to get the images that passOver has recorded, unless this deploy has settled their tags itself.
func (r *imageResolver) notePassedOver() {
	for _, tag := range slices.Sorted(maps.Keys(r.passedOver)) {
		if !r.isHandled(tag) && !r.isProbe {
			fmt.Fprintf(r.console.Out, "Note: %s keeps its %s, because this host's newer one was not meant for it. To update: %s\n",
				r.stack.name, tag, r.passedOver[tag])
		}
	}
}
