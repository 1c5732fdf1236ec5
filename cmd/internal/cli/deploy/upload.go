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

	jobs := make([]*uploadJob, len(app.Uploads))
	for i, u := range app.Uploads {
		jobs[i] = &uploadJob{Upload: u, base: r.lastUpload(u.Tag)}
	}

	// The resolver's own state is not safe for concurrent use, so only the steps that read or send files run together.
	for _, step := range []struct {
		limit int
		run   func(context.Context, *uploadJob) error
	}{{maxTransfers, r.compareUpload}, {1, r.announceUpload}, {maxTransfers, r.sendUpload}, {1, r.resolveUpload}} {
		err := forEach(ctx, jobs, step.limit, func(ctx context.Context, job *uploadJob) error {
			if err := step.run(ctx, job); err != nil {
				return fmt.Errorf("upload %s: %w", job.Path, err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// uploadJob is the state of one path's upload.
type uploadJob struct {
	composefile.Upload
	base       api.ReleaseImage // zero if all files are sent
	change     *upload.Change
	pendingTag string // empty if nothing is sent
}

func (r *imageResolver) compareUpload(ctx context.Context, job *uploadJob) error {
	listing, err := r.loadListing(ctx, job.base.Ref)
	if errdefs.IsNotFound(err) { // no host that is up has the image
		job.base = api.ReleaseImage{}
	} else if err != nil {
		return err
	}

	walk := func(visit func(string, *tar.Header) error) error { return job.Walk(listing.Headers(), visit) }
	job.change, err = upload.Compare(listing, walk, composefile.IsSensitive)
	return err
}

// announceUpload reserves the upload's image, and says what is to be sent.
func (r *imageResolver) announceUpload(ctx context.Context, job *uploadJob) error {
	if job.change.IsEmpty() {
		job.base.Ref = job.Tag + "@" + image.DigestOf(job.base.Ref).String()
		r.resolved[job.Tag] = resolvedImage{ReleaseImage: job.base}
		return r.reserve(ctx, job.base.Ref)
	}

	what := fmt.Sprintf("%s of %s", units.HumanSize(float64(job.change.Bytes)), job.Path)
	if r.dryRun {
		r.skip("upload " + what)
		r.resolved[job.Tag] = resolvedImage{}
		return nil
	}

	// As for a build, the real tag moves when the release has succeeded.
	job.pendingTag = image.Pending(job.Tag, r.claim.request.Token)
	if err := r.reserve(ctx, job.pendingTag); err != nil {
		return err
	}
	fmt.Fprintln(r.console.Out, "Uploading", what)
	return nil
}

func (r *imageResolver) sendUpload(ctx context.Context, job *uploadJob) error {
	if job.pendingTag == "" {
		return nil
	}

	layer, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := job.change.WriteLayer(w)
		written <- err
		w.CloseWithError(err)
	}()
	request := api.UploadRequest{Tag: job.pendingTag, Base: job.base.Ref, Flatten: job.change.Flatten}
	err := r.cluster.Upload(ctx, request, r.console.WithProgress(layer))
	layer.Close()
	if writeErr := <-written; writeErr != nil && !errors.Is(writeErr, io.ErrClosedPipe) {
		return writeErr // the request's error would blame the connection
	}
	return err
}

func (r *imageResolver) resolveUpload(ctx context.Context, job *uploadJob) error {
	if job.pendingTag == "" {
		return nil
	}
	img, err := r.inspectNew(ctx, job.pendingTag)
	if err != nil {
		return err
	}
	ref := job.Tag + "@" + digestOf(img, job.pendingTag)
	r.resolved[job.Tag] = resolvedImage{ReleaseImage: api.ReleaseImage{Ref: ref, Built: img.Metadata.LastTagTime}}
	return nil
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
