// Package imagerouter serves the API routes for images and registries.
package imagerouter

import (
	"context"
	"io"

	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/registry"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend  Backend
	Registry RegistryBackend
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	// An image's name may hold slashes, hence {name...}.
	return []router.Route{
		router.NewRoute("POST", "/images/create", api.AllowWorker, rt.imageCreate),
		router.NewRoute("POST", "/images/load", api.AllowWorker, rt.imageLoad),
		router.NewRoute("GET", "/images/json", api.AllowWorker, rt.imageList),
		router.NewRoute("GET", "/images/{name...}/json", api.AllowWorker, rt.imageInspect),
		router.NewRoute("POST", "/images/{name...}/tag", api.AllowWorker, rt.imageTag),
		router.NewRoute("DELETE", "/images/{name...}", api.AllowWorker, rt.imageRemove),
		router.NewRoute("POST", "/images/prune", api.AllowWorker, rt.imagesPrune),
		router.NewRoute("GET", "/images/{name...}/history", api.AllowWorker, rt.imageHistory),

		router.NewRoute("GET", "/images/get", api.AllowWorker, rt.imagesSave),
		router.NewRoute("GET", "/images/{name...}/get", api.AllowWorker, rt.imageSave),
		router.NewRoute("POST", "/images/{name...}/push", api.AllowWorker, rt.imagePush),
		router.NewRoute("POST", "/auth", api.AllowWorker, rt.registryLogin),
		router.NewRoute("GET", "/distribution/{name...}/json", api.AllowWorker, rt.distributionInspect),
	}
}

// Backend is what the image routes need.
type Backend interface {
	Lister
	// LayersSize returns the disk usage of all images, in bytes.
	LayersSize(ctx context.Context) (int64, error)
	ImageWithParent(ctx context.Context, ref string) (info image.InspectResponse, parent string, err error)
	ImageHistory(ctx context.Context, ref string) ([]image.HistoryResponseItem, error)
	// ImagePull, ImageLoad and ImageImport write progress as they go; the API turns it into NDJSON.
	ImagePull(ctx context.Context, ref, platform, registryAuth string, p api.Progress) error
	ImageLoad(ctx context.Context, r io.Reader, platform string, p api.Progress) error
	// ImageFetch opens a URL for ImageImport.
	ImageFetch(ctx context.Context, url string, p api.Progress) (io.ReadCloser, error)
	ImageImport(ctx context.Context, r io.Reader, ref string, changes []string, message, platform string, p api.Progress) error
	ImageTag(ctx context.Context, ref, target string) error
	ImageRemove(ctx context.Context, ref string, force, prune bool) ([]image.DeleteResponse, error)
	ImagesPrune(ctx context.Context, f api.Filters) (image.PruneReport, error)
}

// RegistryBackend is what the save, push, login and distribution routes need.
type RegistryBackend interface {
	// ImageSave writes nothing unless it has found every image.
	ImageSave(ctx context.Context, refs []string, w io.Writer) error
	// ImagePush pushes one tag, or all tags if tag is empty.
	ImagePush(ctx context.Context, name, tag, registryAuth string, p api.Progress) error
	RegistryLogin(ctx context.Context, auth registry.AuthConfig) (registry.AuthResponse, error)
	DistributionInspect(ctx context.Context, ref, registryAuth string) (registry.DistributionInspect, error)
}
