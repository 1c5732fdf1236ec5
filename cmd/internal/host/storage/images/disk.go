package images

import (
	"context"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"
	mobyimage "github.com/moby/moby/api/types/image"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/runtime/image"
)

// LayersSize returns the disk usage of all images, in bytes. Each layer is there twice: unpacked, and as the blob that other hosts copy.
func (i *Images) LayersSize(ctx context.Context) (int64, error) { return i.cfg.Store.TotalSize(ctx) }

// ImageShares returns, by image ID, how many bytes each image shares with other images.
func (i *Images) ImageShares(ctx context.Context) (map[string]int64, error) {
	all, err := i.cfg.Store.Images(ctx)
	if err != nil {
		return nil, err
	}

	users, sizes := map[string][]string{}, map[string]int64{} // by layer
	for _, img := range all {
		layers, err := i.cfg.Store.Layers(ctx, img)
		if err != nil {
			return nil, err
		}
		for _, l := range layers {
			users[l.Chain] = append(users[l.Chain], img.ID)
			sizes[l.Chain] = l.Size
		}
	}

	shared := map[string]int64{}
	for chain, ids := range users {
		if len(ids) > 1 {
			for _, id := range ids {
				shared[id] += sizes[chain]
			}
		}
	}
	return shared, nil
}

// ImageRemove untags an image, and deletes it when its last name is gone.
func (i *Images) ImageRemove(ctx context.Context, ref string, force, _ bool) ([]mobyimage.DeleteResponse, error) {
	img, _ := i.cfg.Store.Image(ctx, ref) // for the events; RemoveImage reports a missing image
	if !force {
		if err := i.keepLastCopy(ctx, img, ref); err != nil {
			return nil, err
		}
	}

	removed, err := i.cfg.Store.RemoveImage(ctx, ref, force, i.cfg.Users)
	if err != nil {
		return nil, err
	}

	out := []mobyimage.DeleteResponse{}
	for _, r := range removed {
		out = append(out, mobyimage.DeleteResponse{Untagged: r.Untagged, Deleted: r.Deleted})
		switch {
		case r.Untagged != "":
			i.publish(img.ID, r.Untagged, img.Config.Config.Labels, events.ActionUnTag)
		case r.Deleted != "":
			i.publish(r.Deleted, r.Deleted, img.Config.Config.Labels, events.ActionDelete)
		}
	}
	return out, nil
}

// keepLastCopy returns an error if removing ref would delete an image that a service needs and no other host has.
func (i *Images) keepLastCopy(ctx context.Context, img image.Image, ref string) error {
	if plan, _ := image.PlanRemoval([]image.Image{img}, ref, false, i.cfg.Users); !plan.Delete {
		return nil
	}
	needed, err := i.cfg.Needs.Images(ctx)
	if err != nil {
		return err
	}

	for name, by := range needed {
		if img.Is(name) && len(i.Holders(ctx, name)) < 2 {
			return apierror.Conflict("conflict: unable to delete %s (must be forced) - %s needs the image, and no other host has it",
				image.ShortID(img.ID), by)
		}
	}
	return nil
}

// ImagesPrune removes images that no container or service uses: the untagged ones, or all of them with dangling=false.
func (i *Images) ImagesPrune(ctx context.Context, f filters.Set) (mobyimage.PruneReport, error) {
	report := mobyimage.PruneReport{ImagesDeleted: []mobyimage.DeleteResponse{}}
	p, err := filters.NewPrune(f, "dangling")
	if err != nil {
		return report, err
	}

	unnamed, err := f.BoolOr("dangling", true)
	if err != nil {
		return report, err
	}

	before, err := i.cfg.Store.TotalSize(ctx)
	if err != nil {
		return report, err
	}

	all, err := i.cfg.Store.Images(ctx)
	if err != nil {
		return report, err
	}

	for _, img := range all {
		if len(img.RepoTags) > 0 && unnamed || !p.Takes(img.Labels, img.Created) {
			continue
		}

		removed, err := i.prune(image.Prune(ctx), img) // TotalSize collects the garbage
		report.ImagesDeleted = append(report.ImagesDeleted, removed...)
		if err != nil {
			return report, err
		}
	}
	if err := i.cfg.Registries.DropUnfinishedPulls(ctx); err != nil {
		return report, err
	}

	after, err := i.cfg.Store.TotalSize(ctx)
	if err != nil {
		return report, err
	}
	report.SpaceReclaimed = uint64(max(before-after, 0))
	i.cfg.Events.Pruned(events.ImageEventType, report.SpaceReclaimed)
	return report, nil
}

// prune removes an image with all its names or, if containers use it, only its spare tags. It leaves a needed one alone.
func (i *Images) prune(ctx context.Context, img image.Image) (out []mobyimage.DeleteResponse, _ error) {
	refs := []string{img.ID}
	if users := i.cfg.Users(img.ID); len(users) > 0 {
		refs = image.SpareTags(img, users)
	}

	if len(refs) == 0 {
		return nil, nil
	}
	if needed, err := i.cfg.Needs.Image(ctx, img); needed || err != nil {
		return nil, err
	}

	for _, ref := range refs {
		removed, err := i.ImageRemove(ctx, ref, true, true)
		if err != nil && !errdefs.IsNotFound(err) {
			return out, err
		}
		out = append(out, removed...)
	}
	return out, nil
}
