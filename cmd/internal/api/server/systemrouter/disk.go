package systemrouter

import (
	"context"
	"net/http"

	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/compat"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/imagerouter"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// ContainerUsage lists containers with their sizes.
type ContainerUsage interface {
	ContainerList(ctx context.Context, opts api.ListOptions) ([]container.Summary, error)
	LogUsage(ctx context.Context) []api.LogUsage
}

// ImageUsage lists images with their sizes.
type ImageUsage interface {
	imagerouter.Lister
	// LayersSize returns the disk usage of all images, in bytes.
	LayersSize(ctx context.Context) (int64, error)
}

// VolumeUsage lists volumes with their sizes.
type VolumeUsage interface {
	// VolumeUsage lists all volumes with their disk usage.
	VolumeUsage(ctx context.Context) ([]volume.Volume, error)
}

// BuildCacheUsage lists the records of the build cache with their sizes.
type BuildCacheUsage interface {
	Cache(ctx context.Context) ([]build.CacheRecord, error)
}

// Disk measures and frees the daemon's directory.
type Disk interface {
	DataUsage(ctx context.Context) []api.DataUsage
	ReclaimSpace(ctx context.Context) api.ReclaimedSpace
}

// diskUsage is the response of GET /system/df up to API 1.51. moby's types have only the newer form.
type diskUsage struct {
	LayersSize int64
	Images     []image.Summary
	Containers []container.Summary
	Volumes    []volume.Volume
	BuildCache []build.CacheRecord
}

// systemDisk reports the disk usage of the requested object types, or of all types by default.
func (rt *Router) systemDisk(w http.ResponseWriter, r *router.Request) error {
	kinds := map[string]bool{}
	for _, kind := range r.Query["type"] {
		switch kind {
		case "container", "image", "volume", "build-cache":
			kinds[kind] = true
		default:
			return apierror.Invalid("unknown object type: %s", input.Clip(kind))
		}
	}

	isWanted := func(kind string) bool { return len(kinds) == 0 || kinds[kind] }
	usage, err := rt.measureDiskUsage(r.Context(), isWanted)
	if err != nil {
		return err
	}
	if isWanted("build-cache") {
		usage.BuildCache = rt.buildCache(w, r)
	}

	out := struct {
		diskUsage
		Images []compat.ImageSummary
	}{diskUsage: usage}
	if usage.Images != nil {
		out.Images = r.Version.Images(usage.Images, r.BoolParam("manifests"))
	}
	return router.WriteJSON(w, http.StatusOK, out)
}

// measureDiskUsage measures images, containers and volumes. The list of a kind that is not wanted stays nil, because
// clients distinguish null from an empty list.
func (rt *Router) measureDiskUsage(ctx context.Context, isWanted func(kind string) bool) (usage diskUsage, err error) {
	if isWanted("image") {
		if usage.LayersSize, err = rt.Images.LayersSize(ctx); err != nil {
			return usage, err
		}
		if usage.Images, err = imagerouter.ListWithSharedSize(ctx, rt.Images, false, nil); err != nil {
			return usage, err
		}
	}

	if isWanted("container") {
		if usage.Containers, err = rt.Containers.ContainerList(ctx, api.ListOptions{All: true, Size: true}); err != nil {
			return usage, err
		}
	}
	if isWanted("volume") {
		usage.Volumes, err = rt.Volumes.VolumeUsage(ctx)
		usage.Volumes = router.OrEmpty(usage.Volumes)
	}
	return usage, err
}

// buildCache lists the records of the build cache.
func (rt *Router) buildCache(w http.ResponseWriter, r *router.Request) []build.CacheRecord {
	if rt.Builder == nil {
		return []build.CacheRecord{}
	}

	records, err := rt.Builder.Cache(r.Context())
	if err != nil && r.Context().Err() == nil {
		// A failing builder must not hide what else fills the disk, so the request goes on.
		rt.Log.Warn("the build cache is left out of the disk usage", "err", err)
		w.Header().Set(api.HeaderBuilderError, r.ExplainError(err))
	}
	return router.OrEmpty(records)
}

func (rt *Router) logUsage(r *router.Request, _ api.None) ([]api.LogUsage, error) {
	return router.OrEmpty(rt.Containers.LogUsage(r.Context())), nil
}

func (rt *Router) dataUsage(r *router.Request, _ api.None) ([]api.DataUsage, error) {
	return router.OrEmpty(rt.Disk.DataUsage(r.Context())), nil
}

func (rt *Router) reclaimSpace(r *router.Request, _ api.None) (api.ReclaimedSpace, error) {
	return rt.Disk.ReclaimSpace(r.Context()), nil
}
