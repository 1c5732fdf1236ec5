package images

import (
	"context"
	"io"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
)

// Uploads stores the images that hold paths of projects; see api/upload.go.
type Uploads interface {
	AddLayer(ctx context.Context, in io.Reader, ref, base string, flatten bool) error
	CopyFile(ctx context.Context, ref, name string, w io.Writer) error
}

// UploadListing writes the listing in an uploaded image. It first fetches the image, which the next upload needs as its base.
func (i *Images) UploadListing(ctx context.Context, ref string, w io.Writer) error {
	if _, err := i.cfg.Store.Image(ctx, ref); errdefs.IsNotFound(err) {
		if _, err := i.PullFromMembers(image.Manage(ctx), ref, image.Quiet{}); err != nil {
			i.cfg.Log.Warn("cannot fetch an upload, so the deploy sends all files", "image", ref, "err", err)
		}
	}
	return i.cfg.Uploads.CopyFile(ctx, ref, api.UploadListing, w)
}

// Upload makes an image of a layer. Its name goes when no deploy or release needs it.
func (i *Images) Upload(ctx context.Context, req api.UploadRequest, layer io.Reader) error {
	if err := i.cfg.Uploads.AddLayer(image.Manage(ctx), layer, req.Tag, req.Base, req.Flatten); err != nil {
		return err
	}
	i.publishFor(ctx, req.Tag, req.Tag, events.ActionTag)
	return nil
}
