// Package systemrouter serves the API routes for the daemon itself: ping, version, info, events, disk usage and the web page.
package systemrouter

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/moby/moby/api/types/system"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend Backend
	Doctor  FindingLister // optional
	Page    http.Handler  // optional
	Log     *slog.Logger

	// The sources of the disk usage.
	Containers ContainerUsage
	Images     ImageUsage
	Volumes    VolumeUsage
	Disk       Disk
	Builder    BuildCacheUsage // nil if the daemon builds on an external BuildKit
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	return []router.Route{
		router.NewRoute("GET", "/", api.AllowWorker, rt.webPage),
		router.NewRoute("GET", "/ui", api.AllowWorker, rt.webPage),
		router.NewRoute("GET", "/_ping", api.AllowAnyRole, rt.ping),
		router.NewRoute("HEAD", "/_ping", api.AllowAnyRole, rt.ping),
		router.NewRoute("GET", "/version", api.AllowAnyRole, rt.versionInfo),
		router.NewRoute("GET", "/info", api.AllowAnyRole, rt.info),
		router.NewRoute("GET", "/events", api.AllowAnyRole, rt.events),
		router.NewRoute("GET", "/plugins", api.AllowWorker, rt.plugins),
		router.NewRoute("GET", "/system/df", api.AllowWorker, rt.systemDisk),
		router.Handle(endpoint.LogUsage, rt.logUsage),
		router.Handle(endpoint.DataUsage, rt.dataUsage),
		router.Handle(endpoint.ReclaimSpace, rt.reclaimSpace),
	}
}

// Backend is what the system routes need.
type Backend interface {
	// Info adds the problems among findings to the warnings.
	Info(ctx context.Context, findings []api.Finding) (system.Info, error)
	Version(ctx context.Context) (system.VersionResponse, error)
	// SwarmState returns the Swarm header of /_ping: inactive, active/worker or active/manager.
	SwarmState(ctx context.Context) string
	// Events sends the past events from since, if set, and then live events until ctx ends.
	Events(ctx context.Context, since, until string, f api.Filters) (api.EventStream, error)
}

// FindingLister supplies the problems that docker info shows as warnings.
type FindingLister interface {
	// Findings returns the unresolved problems that the hosts' background checks have found.
	Findings(ctx context.Context) []api.Finding
}
