package images

import (
	"context"
	"slices"
	"time"

	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	mobyimage "github.com/moby/moby/api/types/image"

	"github.com/minictl/minictl/runtime/image"
)

// ImageInspect returns the details of an image.
func (i *Images) ImageInspect(ctx context.Context, ref string) (mobyimage.InspectResponse, error) {
	r, _, err := i.ImageWithParent(ctx, ref)
	return r, err
}

// ImageWithParent adds the ID of the image's parent, for which docker's newest type has no field.
func (i *Images) ImageWithParent(ctx context.Context, ref string) (_ mobyimage.InspectResponse, parent string, _ error) {
	img, err := i.cfg.Store.Image(ctx, ref)
	if err != nil {
		return mobyimage.InspectResponse{}, "", err
	}

	r := mobyimage.InspectResponse{
		ID:           img.ID,
		RepoTags:     img.RepoTags,
		RepoDigests:  img.RepoDigests,
		Author:       img.Config.Author,
		Metadata:     mobyimage.Metadata{LastTagTime: img.Tagged},
		Architecture: img.Config.Architecture,
		Variant:      img.Config.Variant,
		Os:           img.Config.OS,
		OsVersion:    img.Config.OSVersion,
		Size:         img.Size,
		Config:       &dockerspec.DockerOCIImageConfig{ImageConfig: img.Config.Config, DockerOCIImageConfigExt: img.Docker},
		RootFS:       mobyimage.RootFS{Type: img.Config.RootFS.Type},
		Manifests:    manifests(img, i.cfg.Users(img.ID)),
	}
	if !img.Created.IsZero() {
		r.Created = img.Created.Format(time.RFC3339Nano)
	}

	if n := len(img.Config.History); n > 0 {
		r.Comment = img.Config.History[n-1].Comment
	}

	for _, d := range img.Config.RootFS.DiffIDs {
		r.RootFS.Layers = append(r.RootFS.Layers, d.String())
	}
	return r, img.Parent, nil
}

// ImageHistory lists an image's build steps, newest first. Steps without a layer have size 0.
func (i *Images) ImageHistory(ctx context.Context, ref string) ([]mobyimage.HistoryResponseItem, error) {
	img, err := i.cfg.Store.Image(ctx, ref)
	if err != nil {
		return nil, err
	}
	layers, err := i.cfg.Store.Layers(ctx, img)
	if err != nil {
		return nil, err
	}
	return history(img, layers), nil
}

func history(img image.Image, layers []image.Layer) []mobyimage.HistoryResponseItem {
	out := []mobyimage.HistoryResponseItem{}
	for _, h := range img.Config.History {
		item := mobyimage.HistoryResponseItem{ID: "<missing>", CreatedBy: h.CreatedBy, Comment: h.Comment}
		if h.Created != nil {
			item.Created = h.Created.Unix()
		}
		if !h.EmptyLayer && len(layers) > 0 {
			item.Size = layers[0].Size
			layers = layers[1:]
		}
		out = append(out, item)
	}

	for _, l := range layers { // an image may have layers that its history does not mention
		out = append(out, mobyimage.HistoryResponseItem{ID: "<missing>", Size: l.Size})
	}

	slices.Reverse(out)
	if len(out) > 0 {
		out[0].ID, out[0].Tags = img.ID, img.RepoTags
	}
	return out
}
