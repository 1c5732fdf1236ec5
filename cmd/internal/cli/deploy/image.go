package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/runtime/image"
)

// imageResolver gets the imageResolver of one deploy onto the host that it talks to. The other hosts copy them from there. It moves no tag: the
// hosts do that once the release has succeeded.
type imageResolver struct {
	*deployer
	stack          *stackState
	preflight      func() error       // is called before anything is built, pulled or reserved
	previousBuilds []api.ReleaseImage // the builds of the stack's releases
	jobs           []*buildJob

	resolved        map[string]resolvedImage // what tags mean in this deploy, by fullRef
	registryQueried map[string]bool          // the tags that a registry was asked for, or would be in a dry run
	// joined has, by service, the images of tags that hosts of several processors have made.
	joined    map[string]api.JoinedImage
	joinCache map[joinKey]api.JoinedImage
	// skipped says what a dry run would have done.
	skipped         []string
	imageVolumes    map[string][]string      // of each service's image, if that is at hand
	volumeNamer     *composefile.VolumeNamer // has named those
	withHealthcheck []string                 // the services whose image has a health check

	withNewHealthcheck []string // those of them whose former image had none
}

func newImageResolver(d *deployer, s *stackState) *imageResolver {
	return &imageResolver{
		deployer: d, stack: s, preflight: func() error { return nil },
		resolved: map[string]resolvedImage{}, registryQueried: map[string]bool{},
		joined: map[string]api.JoinedImage{}, joinCache: map[joinKey]api.JoinedImage{},
	}
}

// resolvedImage is an image that a deploy has built or pulled. A dry run has no Ref for one that it would build, and may lack img.
type resolvedImage struct {
	api.ReleaseImage
	local *mobyimage.InspectResponse
}

// pinAll gives a release an application's services with their images pinned. All builds come first, since a service may run another
// one's.
func (i *imageResolver) pinAll(ctx context.Context, app *composefile.Application, r *api.ReleaseSpec) error {
	if err := i.buildAll(ctx, app); err != nil {
		return err
	}

	i.inspectAll(ctx, needsOf(app).Images, i.stack.images)
	for _, v := range app.Services {
		if err := i.pullIfDue(ctx, v); err != nil {
			return fmt.Errorf("service %s: %w", v.Spec.Name, err)
		}
	}

	r.Services, i.imageVolumes = nil, map[string][]string{}
	for _, v := range app.Services {
		spec, err := i.pin(ctx, v)
		if err != nil {
			return fmt.Errorf("service %s: %w", v.Spec.Name, err)
		}
		r.Services = append(r.Services, api.ReleaseService{Spec: i.stack.withNetworkNames(spec), DependsOn: v.DependsOn}) // the files may have a network's ID
	}

	i.volumeNamer = i.nameAnonymousVolumes(i.stack, r.Services, i.imageVolumes)

	for _, tag := range slices.Sorted(maps.Keys(i.resolved)) {
		if b := i.resolved[tag]; b.Ref != "" {
			r.Images = append(r.Images, b.ReleaseImage)
		}
	}
	return nil
}

// fullRef spells out the tag that a reference leaves out.
func fullRef(ref string) string {
	if image.DigestOf(ref) != "" || image.IsID(ref) {
		return ref
	}
	return cmp.Or(image.TagOf(ref), ref)
}

// pin returns a service's spec with the digest of its image.
func (i *imageResolver) pin(ctx context.Context, s composefile.Service) (swarm.ServiceSpec, error) {
	spec := api.CloneSpec(s.Spec)
	i.stack.dropUnneededPlatform(&spec)

	ref, img, err := i.selectImage(ctx, s)
	if err == nil && (img == nil || !i.matchesPlatform(img, ref, s.Platform)) {
		img, err = i.pullIfMissing(ctx, s, ref)
	}

	ref = pinnedRef(ref, img)
	if spec.TaskTemplate.ContainerSpec.Image = ref; img == nil { // a dry run on a host that lacks it
		return spec, err
	}

	tagged := img.Metadata.LastTagTime // the daemon dates an image that the deploy has brought
	if there := i.stack.service(spec.Name); there != nil && there.Spec.TaskTemplate.ContainerSpec.Image == ref {
		tagged = taggedAt(there)
	}
	if j := i.joined[spec.Name]; j.Ref == ref {
		tagged = j.Tagged
	}
	spec.Labels[api.LabelTagged] = tagged.UTC().Format(time.RFC3339Nano)

	if i.imageVolumes[spec.Name] = nil; img.Config != nil {
		i.imageVolumes[spec.Name] = slices.Sorted(maps.Keys(img.Config.Volumes))
	}
	if hasHealthcheck(img) {
		i.withHealthcheck = append(i.withHealthcheck, spec.Name)
		if there := i.stack.service(spec.Name); there != nil && there.Spec.TaskTemplate.ContainerSpec.Image != ref {
			if former, _ := i.inspect(ctx, there.Spec.TaskTemplate.ContainerSpec.Image); !hasHealthcheck(former) { // at worst a note is repeated
				i.withNewHealthcheck = append(i.withNewHealthcheck, spec.Name)
			}
		}
	}
	return spec, nil
}

// hasHealthcheck reports whether an image has a health check. img may be nil.
func hasHealthcheck(img *mobyimage.InspectResponse) bool {
	return img != nil && img.Config != nil && img.Config.Healthcheck != nil && len(img.Config.Healthcheck.Test) > 1 // NONE is alone
}

// addNotes adds notes on what the images mean for an application's services.
func (i *imageResolver) addNotes(app *composefile.Application) {
	for _, v := range app.Services {
		for _, note := range i.volumeNamer.Notes[v.Spec.Name] {
			app.Note(v.Spec.Name, note)
		}
		if note := i.joined[v.Spec.Name].Note; note != "" && !slices.Contains(app.Notes, note) {
			app.Notes = append(app.Notes, note)
		}
	}
	app.NoteImageChecks(i.withHealthcheck)
}

// selectImage returns the image that a service is to run, which is nil if this host lacks it: the one that this deploy has brought, or
// the one that the service has unless the tag was set later, or the tag's.
func (i *imageResolver) selectImage(ctx context.Context, s composefile.Service) (ref string, img *mobyimage.InspectResponse, err error) {
	ref = s.Spec.TaskTemplate.ContainerSpec.Image
	if b := i.resolved[fullRef(ref)]; b.Ref != "" {
		return b.Ref, b.local, nil
	}

	if j, err := i.joinPlatforms(ctx, s); err != nil || j.Ref != "" {
		if i.dryRun { // no host has the index yet, and this one's part tells as much
			img, _ = i.inspect(ctx, ref)
		}
		return j.Ref, img, err
	}

	img, err = i.inspect(ctx, ref)
	if there := i.stack.service(s.Spec.Name); isPinnedFromTag(there, ref) && (img == nil || !img.Metadata.LastTagTime.After(taggedAt(there))) {
		if ref = there.Spec.TaskTemplate.ContainerSpec.Image; img != nil && digestOf(img, ref) != image.DigestOf(ref).String() {
			img = nil
		}
	}
	return ref, img, err
}

// pinnedRef adds an image's digest to a tag. img may be nil.
func pinnedRef(ref string, img *mobyimage.InspectResponse) string {
	if img == nil || image.DigestOf(ref) != "" || image.IsID(ref) {
		return ref
	}
	return image.TagOf(ref) + "@" + digestOf(img, ref)
}

// inspect returns this host's image, or nil.
func (i *imageResolver) inspect(ctx context.Context, ref string) (*mobyimage.InspectResponse, error) {
	if img := i.stack.images[fullRef(ref)]; img != nil {
		return img, nil
	}

	r, err := i.client.ImageInspect(ctx, ref, client.ImageInspectWithManifests(true))
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	i.stack.images[fullRef(ref)] = &r.InspectResponse
	return &r.InspectResponse, nil
}

// inspectAll adds this host's images of some references to seen, side by side. It leaves failures to inspect, which asks again.
func (d *deployer) inspectAll(ctx context.Context, refs []string, seen map[string]*mobyimage.InspectResponse) {
	found := map[string]*client.ImageInspectResult{}
	var asking sync.WaitGroup
	for _, ref := range refs {
		if ref := fullRef(ref); ref != "" && seen[ref] == nil && found[ref] == nil {
			r := new(client.ImageInspectResult)
			found[ref] = r
			asking.Go(func() { *r, _ = d.client.ImageInspect(ctx, ref, client.ImageInspectWithManifests(true)) })
		}
	}

	asking.Wait()
	for ref, r := range found {
		if r.ID != "" {
			seen[ref] = &r.InspectResponse
		}
	}
}

// inspectNew returns an image that has just arrived.
func (i *imageResolver) inspectNew(ctx context.Context, ref string) (*mobyimage.InspectResponse, error) {
	clear(i.stack.images)
	img, err := i.inspect(ctx, ref)
	if err == nil && img == nil {
		err = fmt.Errorf("image %s was removed meanwhile", ref)
	}
	return img, err
}

// reserve keeps an image from being removed until the release has it. One that a service runs is safe already.
func (i *imageResolver) reserve(ctx context.Context, ref string) error {
	if i.dryRun || slices.ContainsFunc(i.stack.ownServices(), func(s swarm.Service) bool { return s.Spec.TaskTemplate.ContainerSpec.Image == ref }) {
		return nil
	}
	if err := i.preflight(); err != nil {
		return err
	}
	return i.claim.hold(ctx, i.stack, api.DeployNeeds{Images: []string{ref}})
}

// announce says that an image with some names is about to be built or pulled, and reports whether that is to happen.
func (i *imageResolver) announce(verb string, refs ...string) (bool, error) {
	var names []string
	for _, ref := range refs {
		names = append(names, api.ShortImage(ref))
	}

	if i.dryRun {
		if what := verb + " " + strings.Join(names, ", "); !slices.Contains(i.skipped, what) {
			i.skipped = append(i.skipped, what)
		}
		return false, nil
	}
	if err := i.preflight(); err != nil {
		return false, err
	}

	fmt.Fprintf(i.console.Out, "%s%sing %s\n", strings.ToUpper(verb[:1]), verb[1:], strings.Join(names, ", "))
	return true, nil
}

// isPinnedFromTag reports whether a service exists, and has an image that was pinned from the tag ref.
func isPinnedFromTag(s *swarm.Service, ref string) bool {
	if s == nil || image.DigestOf(ref) != "" {
		return false
	}
	has := s.Spec.TaskTemplate.ContainerSpec.Image
	return image.DigestOf(has) != "" && image.TagOf(has) == image.TagOf(ref)
}

func taggedAt(s *swarm.Service) time.Time { return api.TaggedAt(s.Spec, s.UpdatedAt) }

// digestOf returns the digest by which the registry knows an image, which covers all its platforms, or else its own.
func digestOf(img *mobyimage.InspectResponse, ref string) string {
	for _, d := range img.RepoDigests {
		if image.Repository(d) == image.Repository(ref) {
			return image.DigestOf(d).String()
		}
	}

	if len(img.Manifests) > 0 {
		return img.Manifests[0].ID
	}
	return img.ID
}
