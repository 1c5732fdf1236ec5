package deploy

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// This file fills in the images of the release that a deploy is about to submit.

// imageResolver decides which image each service of a deploy runs, and pins the image: it adds a digest to the tag.
//
// It builds or pulls images on the local host, which is the host of the daemon that the client talks to. The other
// hosts copy the images from there. The resolver moves no existing tag; the hosts do that once the release has succeeded.
type imageResolver struct {
	*deployer
	stack *stackState
	// preflight is called before anything is built, pulled or reserved. An error stops the deploy.
	preflight func() error
	// isProbe is set if the resolver only finds out what differs, for services that the deploy leaves out.
	isProbe bool

	services        []composefile.Service
	previousBuilds  []api.ReleaseImage // the images that were built for the stack's earlier releases
	jobs            []*buildJob
	resolved        map[string]resolvedImage   // by the fullRef of the tag
	registryQueried map[string]bool            // the tags that were looked up in a registry
	latestBases     map[string]string          // the pinned references that --pull always has found for bases, by tag
	passedOver      map[string]string          // the command that updates, by tag: see passOver
	joined          map[string]api.JoinedImage // multi-platform images, by service: see joinPlatforms
	joinCache       map[joinKey]api.JoinedImage

	// The results of pinAll.
	skipped      []string                 // the work that a dry run has skipped, such as "pull image nginx"
	imageVolumes map[string][]string      // the VOLUME paths of each service whose image is available
	tagTimes     map[string]time.Time     // see api.StackSite
	volumeNamer  *composefile.VolumeNamer // has assigned stable names to the anonymous volumes
}

func newImageResolver(d *deployer, stack *stackState) *imageResolver {
	return &imageResolver{
		deployer:        d,
		stack:           stack,
		preflight:       func() error { return nil },
		resolved:        map[string]resolvedImage{},
		registryQueried: map[string]bool{},
		latestBases:     map[string]string{},
		passedOver:      map[string]string{},
		joined:          map[string]api.JoinedImage{},
		joinCache:       map[joinKey]api.JoinedImage{},
		imageVolumes:    map[string][]string{},
		tagTimes:        map[string]time.Time{},
	}
}

// resolvedImage is the image that this deploy has built, reused or pulled for a tag. Ref is empty if a dry run has
// skipped the build.
type resolvedImage struct {
	api.ReleaseImage
	local *mobyimage.InspectResponse // the image on the local host; may be nil in a dry run
}

// pinAll replaces release.Services with the application's services, each with a pinned image. It adds the images that
// it has built or refreshed to release.Images.
func (r *imageResolver) pinAll(ctx context.Context, app *composefile.Application, release *api.ReleaseSpec) error {
	r.services = app.Services

	// Build first, because a service may run an image that another service builds.
	if err := r.buildAll(ctx, app); err != nil {
		return err
	}

	if err := r.uploadAll(ctx, app); err != nil {
		return err
	}

	r.inspectAll(ctx, needsOf(app).Images, r.stack.images)
	for _, service := range app.Services {
		if err := r.pullIfDue(ctx, service); err != nil {
			return fmt.Errorf("service %s: %w", service.Spec.Name, err)
		}
	}

	if err := r.pullMissingTogether(ctx); err != nil {
		return err
	}

	release.Services = nil
	for _, service := range app.Services {
		spec, err := r.pin(ctx, service)
		if err != nil {
			return fmt.Errorf("service %s: %w", service.Spec.Name, err)
		}
		spec = r.stack.withNetworkNames(spec) // the compose files may refer to a network by ID
		release.Services = append(release.Services, service.Released(spec))
	}

	r.notePassedOver()
	release.TagTimes = r.tagTimes
	r.volumeNamer = r.nameAnonymousVolumes(r.stack, release.Services, r.imageVolumes)

	for _, tag := range slices.Sorted(maps.Keys(r.resolved)) {
		if resolved := r.resolved[tag]; resolved.Ref != "" {
			release.Images = append(release.Images, resolved.ReleaseImage)
		}
	}
	return nil
}

// pin returns a copy of a service's spec with a pinned image. It pulls the image if the local host lacks it.
func (r *imageResolver) pin(ctx context.Context, service composefile.Service) (swarm.ServiceSpec, error) {
	spec := api.CloneSpec(service.Spec)
	r.stack.dropUnneededPlatform(&spec)
	r.pinUploads(spec.TaskTemplate.ContainerSpec)

	ref, img, err := r.selectImage(ctx, service)
	if err == nil && (img == nil || !r.matchesPlatform(img, ref, service.Platform)) {
		img, err = r.pullIfMissing(ctx, service, ref)
	}
	spec.TaskTemplate.ContainerSpec.Image = pinnedRef(ref, img)
	if img == nil {
		return spec, err // err is nil if a dry run has skipped the build or pull
	}

	r.recordTagTime(spec, img)
	r.recordImageConfig(spec, img)
	return spec, nil
}

// selectImage returns the reference that a service should run. img is nil if the local host may lack that image.
func (r *imageResolver) selectImage(
	ctx context.Context, service composefile.Service,
) (ref string, img *mobyimage.InspectResponse, err error) {
	if ref, img := r.takeover.imageOf(service); img != nil {
		return ref, img, nil
	}

	// An image that this deploy has built or pulled comes first.
	ref = imageOf(service.Spec)
	if resolved := r.resolved[fullRef(ref)]; resolved.Ref != "" {
		return resolved.Ref, resolved.local, nil
	}

	// Next is a multi-platform index, if hosts of different architectures have each built the tag.
	joined, err := r.joinPlatforms(ctx, service)
	if err != nil || joined.Ref != "" {
		if r.dryRun {
			// No host has the index yet, but the local host's image of the tag gives the same information.
			img, _ = r.inspect(ctx, ref)
		}
		return joined.Ref, img, err
	}

	img, err = r.inspect(ctx, ref)
	running := r.stack.runningImage(service.Spec)
	if err != nil || running.ref == "" {
		return ref, img, err
	}
	if img == nil || pinnedRef(ref, img) == running.ref {
		return running.ref, img, nil
	}

	requested, err := r.requestedAt(ctx, ref)
	if err != nil || requested.After(running.taggedAt) {
		return ref, img, err
	}
	if img.Metadata.LastTagTime.After(running.taggedAt) {
		r.passOver(ref, img)
	}
	return running.ref, nil, nil
}

// recordTagTime records when the pinned image in spec got its tag. The next deploy compares that time in selectImage. The daemon keeps
// the time of an image that stays, and sets the final time of one that this deploy has built or pulled.
func (r *imageResolver) recordTagTime(spec swarm.ServiceSpec, img *mobyimage.InspectResponse) {
	ref := imageOf(spec)
	if joined := r.joined[spec.Name]; joined.Ref == ref {
		r.tagTimes[ref] = joined.Tagged
	} else if existing := r.stack.service(spec.Name); existing == nil || imageOf(existing.Spec) != ref {
		r.tagTimes[ref] = img.Metadata.LastTagTime
	}
}

// recordImageConfig records the VOLUME paths of a service's image.
func (r *imageResolver) recordImageConfig(spec swarm.ServiceSpec, img *mobyimage.InspectResponse) {
	var paths []string
	if img.Config != nil {
		paths = slices.Sorted(maps.Keys(img.Config.Volumes))
	}
	r.imageVolumes[spec.Name] = paths
}

// addNotes adds notes for the user about the images' volumes and platforms. Call it after pinAll.
func (r *imageResolver) addNotes(app *composefile.Application) {
	for _, service := range app.Services {
		for _, note := range r.volumeNamer.Notes[service.Spec.Name] {
			app.Note(service.Spec.Name, note)
		}
		if note := r.joined[service.Spec.Name].Note; note != "" && !slices.Contains(app.Notes, note) {
			app.Notes = append(app.Notes, note)
		}
	}
}

// reserve protects an image from being pruned until the release refers to it.
func (r *imageResolver) reserve(ctx context.Context, ref string) error {
	if r.dryRun || r.isInUse(ref) { // an image in use is already protected
		return nil
	}
	if err := r.preflight(); err != nil {
		return err
	}
	return r.claim.hold(ctx, r.stack, api.DeployNeeds{Images: []string{ref}})
}

// isInUse reports whether one of the stack's services runs or mounts a pinned image.
func (r *imageResolver) isInUse(ref string) bool {
	return slices.ContainsFunc(r.stack.ownServices(), func(s swarm.Service) bool {
		return slices.Contains(api.ImagesOf(s.Spec.TaskTemplate.ContainerSpec), ref)
	})
}

// announce runs the preflight check and prints "Building ..." or "Pulling ...", for the verb "build" or "pull". In a
// dry run it only adds the work to r.skipped, and the caller must skip the work.
func (r *imageResolver) announce(verb string, refs ...string) error {
	var shortRefs []string
	for _, ref := range refs {
		shortRefs = append(shortRefs, api.ShortImage(ref))
	}
	names := strings.Join(shortRefs, ", ")

	if r.dryRun {
		r.skip(verb + " image " + names)
		return nil
	}
	// The preflight check takes the unpinned draft for a change, and may ask to confirm it. To fetch a running image is none.
	if isPinned(refs[0]) && r.isInUse(refs[0]) {
		r.showTarget()
	} else if err := r.preflight(); err != nil {
		return err
	}

	fmt.Fprintf(r.console.Out, "%s%sing %s\n", strings.ToUpper(verb[:1]), verb[1:], names)
	return nil
}

// skip records work that a dry run leaves out. Its first word is a verb.
func (r *imageResolver) skip(work string) {
	if !slices.Contains(r.skipped, work) {
		r.skipped = append(r.skipped, work)
	}
}

// announceMovedTag is announce for the pull of a tag that the registry has given to another image.
func (r *imageResolver) announceMovedTag(tag string) error {
	if r.dryRun {
		r.skip("pull image " + api.ShortImage(tag) + ", whose tag has moved")
		return nil
	}
	return r.announce("pull", tag)
}
