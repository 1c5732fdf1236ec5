package deploy

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/upload"
	"github.com/minictl/minictl/runtime/image"
)

// uploadAll sends the changes of the large read-only paths, and records their images in r.resolved; see api/upload.go.
func (r *imageResolver) uploadAll(ctx context.Context, app *composefile.Application) (err error) {
	if len(app.Uploads) > 0 && r.previousBuilds == nil {
		if r.previousBuilds, err = r.cluster.StackBuilds(ctx, r.stack.name); err != nil {
			return err
		}
	}
	for _, u := range app.Uploads {
		if r.resolved[u.Tag], err = r.upload(ctx, u); err != nil {
			return fmt.Errorf("upload %s: %w", u.Path, err)
		}
	}
	return nil
}

func (r *imageResolver) upload(ctx context.Context, u composefile.Upload) (resolvedImage, error) {
	base := r.lastUpload(u.Tag)
	listing, err := r.loadListing(ctx, base.Ref)
	if errdefs.IsNotFound(err) { // no host that is up has the image
		base = api.ReleaseImage{}
	} else if err != nil {
		return resolvedImage{}, err
	}

	walk := func(visit func(string, *tar.Header) error) error { return u.Walk(listing.Headers(), visit) }
	change, err := upload.Compare(listing, walk, composefile.IsSensitive)
	if err != nil {
		return resolvedImage{}, err
	}
	if change.IsEmpty() {
		base.Ref = u.Tag + "@" + image.DigestOf(base.Ref).String()
		return resolvedImage{ReleaseImage: base}, r.reserve(ctx, base.Ref)
	}

	what := fmt.Sprintf("%s of %s", units.HumanSize(float64(change.Bytes)), u.Path)
	if r.dryRun {
		r.skip("upload " + what)
		return resolvedImage{}, nil
	}
	// As for a build, the real tag moves when the release has succeeded.
	request := api.UploadRequest{Tag: image.Pending(u.Tag, r.claim.request.Token), Base: base.Ref, Flatten: change.Flatten}
	if err := r.reserve(ctx, request.Tag); err != nil {
		return resolvedImage{}, err
	}

	fmt.Fprintln(r.console.Out, "Uploading", what)
	layer, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := change.WriteLayer(w)
		written <- err
		w.CloseWithError(err)
	}()
	err = r.cluster.Upload(ctx, request, r.console.WithProgress(layer))
	layer.Close()
	if writeErr := <-written; writeErr != nil && !errors.Is(writeErr, io.ErrClosedPipe) {
		err = writeErr // the request's error would blame the connection
	}
	if err != nil {
		return resolvedImage{}, err
	}

	img, err := r.inspectNew(ctx, request.Tag)
	if err != nil {
		return resolvedImage{}, err
	}
	return resolvedImage{ReleaseImage: api.ReleaseImage{Ref: u.Tag + "@" + digestOf(img, request.Tag), Built: img.Metadata.LastTagTime}}, nil
}

// lastUpload returns the image that is most like a tag's next one, or the zero value: the one that its services mount now, or else
// that of the latest release with the tag.
func (r *imageResolver) lastUpload(tag string) api.ReleaseImage {
	for _, service := range r.services {
		existing := r.stack.service(service.Spec.Name)
		if ref := imageMountedLike(existing, service.Spec, tag); ref != "" {
			if i := slices.IndexFunc(r.previousBuilds, func(img api.ReleaseImage) bool { return img.Ref == ref }); i >= 0 {
				return r.previousBuilds[i]
			}
			return api.ReleaseImage{Ref: ref, Built: time.Now()} // its release has failed
		}
	}
	if i := slices.IndexFunc(r.previousBuilds, func(img api.ReleaseImage) bool { return image.TagOf(img.Ref) == tag }); i >= 0 {
		return r.previousBuilds[i]
	}
	return api.ReleaseImage{}
}

// imageMountedLike returns the image that a service, which may be nil, has where its next spec mounts a tag, or "".
func imageMountedLike(existing *swarm.Service, next swarm.ServiceSpec, tag string) string {
	wanted := find(next.TaskTemplate.ContainerSpec.Mounts, func(m *mount.Mount) bool { return m.Source == tag })
	if existing == nil || wanted == nil {
		return ""
	}
	for _, m := range existing.Spec.TaskTemplate.ContainerSpec.Mounts {
		if m.Type == mount.TypeImage && m.Target == wanted.Target && image.DigestOf(m.Source) != "" {
			return m.Source
		}
	}
	return ""
}

// loadListing returns the zero value for an empty ref.
func (r *imageResolver) loadListing(ctx context.Context, ref string) (upload.Listing, error) {
	if ref == "" {
		return upload.Listing{}, nil
	}
	body, err := r.cluster.UploadListing(ctx, ref)
	if err != nil {
		return upload.Listing{}, err
	}
	defer body.Close()
	return upload.ReadListing(body)
}

// pinUploads pins the images that a container mounts. Those that a dry run has skipped keep their tags, and so count as changed.
func (r *imageResolver) pinUploads(spec *swarm.ContainerSpec) {
	for i, m := range spec.Mounts {
		if ref := r.resolved[m.Source].Ref; m.Type == mount.TypeImage && ref != "" {
			spec.Mounts[i].Source = ref
		}
	}
}
