// Package containerrouter serves the API routes for containers: their life cycle, streams, files and execs.
package containerrouter

import (
	"log/slog"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend Backend
	Exec    ExecBackend
	Files   FileBackend
	Log     *slog.Logger
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	return []router.Route{
		router.NewRoute("GET", "/containers/json", api.AllowWorker, rt.containerList),
		router.NewRoute("POST", "/containers/create", api.AllowWorker, rt.containerCreate),
		router.NewRoute("GET", "/containers/{id}/json", api.AllowWorker, rt.containerInspect),
		router.NewRoute("POST", "/containers/{id}/start", api.AllowWorker, rt.containerStart),
		router.NewRoute("POST", "/containers/{id}/stop", api.AllowWorker, rt.containerStop),
		router.NewRoute("POST", "/containers/{id}/restart", api.AllowWorker, rt.containerRestart),
		router.NewRoute("POST", "/containers/{id}/kill", api.AllowWorker, rt.containerKill),
		router.NewRoute("POST", "/containers/{id}/rename", api.AllowWorker, rt.containerRename),
		router.NewRoute("POST", "/containers/{id}/resize", api.AllowWorker, rt.containerResize),
		router.NewRoute("POST", "/containers/{id}/pause", api.AllowWorker, rt.containerPause),
		router.NewRoute("POST", "/containers/{id}/unpause", api.AllowWorker, rt.containerUnpause),
		router.NewRoute("POST", "/containers/{id}/update", api.AllowWorker, rt.containerUpdate),
		router.NewRoute("GET", "/containers/{id}/top", api.AllowWorker, rt.containerTop),
		router.NewRoute("GET", "/containers/{id}/stats", api.AllowWorker, rt.containerStats),
		router.NewRoute("DELETE", "/containers/{id}", api.AllowWorker, rt.containerRemove),
		router.NewRoute("POST", "/containers/{id}/wait", api.AllowWorker, rt.containerWait),
		router.NewRoute("POST", "/containers/{id}/attach", api.AllowWorker, rt.containerAttach),
		router.NewRoute("GET", "/containers/{id}/attach/ws", api.AllowWorker, rt.containerAttachWS),
		router.NewRoute("GET", "/containers/{id}/logs", api.AllowWorker, rt.containerLogs),
		router.NewRoute("POST", "/containers/prune", api.AllowWorker, rt.containersPrune),

		router.NewRoute("HEAD", "/containers/{id}/archive", api.AllowWorker, rt.archiveStat),
		router.NewRoute("GET", "/containers/{id}/archive", api.AllowWorker, rt.archiveGet),
		router.NewRoute("PUT", "/containers/{id}/archive", api.AllowWorker, rt.archivePut),
		router.NewRoute("GET", "/containers/{id}/export", api.AllowWorker, rt.containerExport),
		router.NewRoute("GET", "/containers/{id}/changes", api.AllowWorker, rt.containerChanges),
		router.NewRoute("POST", "/commit", api.AllowWorker, rt.commit),
		router.Handle(endpoint.ContainerReplaced, rt.containerReplaced),

		router.NewRoute("POST", "/containers/{id}/exec", api.AllowWorker, rt.execCreate),
		router.NewRoute("POST", "/exec/{id}/start", api.AllowWorker, rt.execStart),
		router.NewRoute("POST", "/exec/{id}/resize", api.AllowWorker, rt.execResize),
		router.NewRoute("GET", "/exec/{id}/json", api.AllowWorker, rt.execInspect),
		router.HandleStream(endpoint.ContainerForward, rt.containerForward),

		// The name of a legacy link has a slash, as in web/db. These patterns also match other routes, so they come last.
		router.NewRoute("GET", "/containers/{name...}/json", api.AllowWorker, rt.containerInspect),
		router.NewRoute("DELETE", "/containers/{name...}", api.AllowWorker, rt.linkRemove),
	}
}
