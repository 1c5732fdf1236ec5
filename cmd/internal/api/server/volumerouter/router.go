// Package volumerouter serves the API routes for volumes, including those that move, export and import their contents.
package volumerouter

import (
	"context"

	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend  Backend
	Transfer TransferBackend
	Locator  Locator // optional
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	return []router.Route{
		router.NewRoute("GET", "/volumes", api.AllowWorker, rt.volumeList),
		router.NewRoute("POST", "/volumes/create", api.AllowWorker, rt.volumeCreate),
		router.NewRoute("POST", "/volumes/prune", api.AllowWorker, rt.volumePrune),
		router.NewRoute("GET", "/volumes/{name}", api.AllowWorker, rt.volumeInspect),
		router.NewRoute("DELETE", "/volumes/{name}", api.AllowWorker, rt.volumeRemove),

		router.HandleStream(endpoint.VolumeMove, rt.volumeMove),
		router.HandleStream(endpoint.VolumeExport, rt.volumeExport),
		router.HandleNoResult(endpoint.VolumeImport, rt.volumeImport),
		router.Handle(endpoint.VolumeProjectFiles, rt.volumeProjectFiles),
		router.Handle(endpoint.NodeVolumes, rt.nodeVolumes),
		router.Handle(endpoint.RebalancePlan, rt.rebalancePlan),
		router.Handle(endpoint.DockerRemains, rt.dockerRemains),
	}
}

// Backend is what the volume routes need. Volumes are found by their whole name only.
type Backend interface {
	VolumeList(ctx context.Context, f api.Filters) ([]volume.Volume, error)
	VolumeInspect(ctx context.Context, name string) (volume.Volume, error)
	// VolumeCreate returns the existing volume if one has that name.
	VolumeCreate(ctx context.Context, req volume.CreateRequest) (volume.Volume, error)
	VolumeRemove(ctx context.Context, name string, force bool) error
	VolumePrune(ctx context.Context, f api.Filters) (volume.PruneReport, error)
	// VolumeUsage lists all volumes with their disk usage.
	VolumeUsage(ctx context.Context) ([]volume.Volume, error)
}

// Locator finds volumes on the other hosts.
type Locator interface {
	// VolumeElsewhere names the other hosts that have a volume of that name.
	VolumeElsewhere(ctx context.Context, name string) []string
}
