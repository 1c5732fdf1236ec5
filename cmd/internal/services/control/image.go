package control

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// pinning is the outcome of pin.
type pinning struct {
	resolved string // see object.Service.Resolved
	inferred []swarm.Platform
	warnings []string
}

// ImagePinner resolves a service's image, and finds the hosts that can run it.
type ImagePinner struct {
	credentials    Credentials
	store          store.Store
	cluster        Cluster
	images         Images
	log            *slog.Logger
	imagePlatforms func(ctx context.Context, ref, registryAuth string) []ocispec.Platform // optional
	isPlanned      bool                                                                   // a rollout writes the service
	undoing        bool
}

// Pinner returns the ImagePinner with the settings of c.
func (c *Control) Pinner() ImagePinner {
	return ImagePinner{
		credentials: c.Credentials(), cluster: c.Cluster, images: c.Images, log: c.Log, imagePlatforms: c.ImagePlatforms,
		store: c.Store, isPlanned: c.within != nil && !c.isForUser, undoing: c.undoing,
	}
}

// pin gives the spec's image a digest, so that all tasks run the same image even if its tag moves. was is nil for a new
// service. It refuses an image that no host can run.
func (pn ImagePinner) pin(ctx context.Context, spec *swarm.ServiceSpec, was *object.Service, auth string, silence []api.Code) (pinning, error) {
	task := &spec.TaskTemplate
	r, follows := pn.chooseImage(ctx, spec, was, auth)
	task.ContainerSpec.Image = r.Ref

	asked := placementOf(task).Platforms
	if err := pn.setPlatforms(ctx, spec, was, r.Platforms, auth); err != nil {
		return pinning{}, err
	}

	var out pinning
	if len(asked) == 0 {
		out.inferred = placementOf(task).Platforms
	}
	if follows {
		out.resolved = r.Ref
	}
	if r.Warning != "" && (!r.Shadows || !slices.Contains(silence, api.CodeLocalImage)) {
		out.warnings = []string{r.Warning}
		// docker's stack deploy does not print the warnings for a new service.
		pn.log.Warn("a service may not run the intended image", "service", spec.Name, "err", r.Warning)
	}
	if r.Parts != "" && !pn.isPlanned { // a deploy has said it
		out.warnings = append(out.warnings, r.Parts)
	}

	notes, err := pn.checkReach(ctx, spec, was)
	out.warnings = append(out.warnings, notes...)
	return out, err
}

// chooseImage returns the image that a spec asks for, and whether a forced update may move it with its tag. A digest that
// the client sent never moves, because a user may have typed it. The exception is that of an image without a registry,
// which clients get from this daemon.
func (pn ImagePinner) chooseImage(
	ctx context.Context, spec *swarm.ServiceSpec, was *object.Service, auth string,
) (r image.Resolution, follows bool) {
	ref, current := spec.TaskTemplate.ContainerSpec.Image, imageOf(was)
	tag, bare := image.TagOf(ref), image.DigestOf(ref) == ""
	if tag != image.TagOf(current) || image.DigestOf(ref) != image.DigestOf(current) || tag == "" {
		r = pn.images.Resolve(ctx, ref, current, pn.credentials.openAuth(auth))
		return r, bare || r.Local
	}

	_, isOfRelease := object.LocalStack(ctx, pn.store, spec.Labels[api.LabelStack]).TagTimes[current]
	if !bare && isOfRelease { // the tag may be ahead of the release, or behind
		return image.Resolution{Ref: current}, false
	}

	r, follows = image.Resolution{Ref: current}, bare || was.Resolved == current
	// A rollout forces an update only to get new containers of the same image.
	switch forced := spec.TaskTemplate.ForceUpdate != was.Spec.TaskTemplate.ForceUpdate && !pn.isPlanned; {
	case forced && follows:
		r = pn.images.Resolve(ctx, tag, current, pn.credentials.openAuth(auth))
	case forced:
		if now := pn.images.Resolve(ctx, tag, current, pn.credentials.openAuth(auth)); image.DigestOf(now.Ref) != image.DigestOf(current) {
			r.Warning = fmt.Sprintf("service %s keeps its image, although %s now names another. To deploy that: "+
				"minictl service update --image %[2]s %[1]s", spec.Name, tag)
		}
	case bare && !image.IsID(ref):
		r.Warning = fmt.Sprintf("service %s has no digest for %s, so each host runs the image that it has. To deploy the current one: "+
			"minictl service update --force %[1]s", spec.Name, tag)
	}
	return r, follows
}

func imageOf(s *object.Service) string {
	if s == nil || s.Spec.TaskTemplate.ContainerSpec == nil {
		return ""
	}
	return s.Spec.TaskTemplate.ContainerSpec.Image
}

func placementOf(task *swarm.TaskSpec) swarm.Placement {
	if task.Placement == nil {
		return swarm.Placement{}
	}
	return *task.Placement
}
