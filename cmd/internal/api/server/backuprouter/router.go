// Package backuprouter serves the API routes for off-site backups.
package backuprouter

import (
	"context"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// Router holds the back end that the handlers call.
type Router struct {
	Backend Backend // optional
}

// Backend takes off-site backups, and restores them. Docker has no such routes.
type Backend interface {
	BackupStatus(ctx context.Context) (api.BackupStatus, error)
	BackupConfigure(ctx context.Context, spec api.BackupSpec, p api.Progress) error
	BackupDisable(ctx context.Context) error
	BackupContents(ctx context.Context) (api.BackupContents, error)
	BackupList(ctx context.Context) ([]api.Backup, error)
	BackupCreate(ctx context.Context, p api.Progress) error
	BackupRemove(ctx context.Context, req api.BackupRemoveRequest, p api.Progress) error
	BackupCheck(ctx context.Context, req api.BackupCheckRequest, p api.Progress) error
	BackupRestorePlan(ctx context.Context, req api.BackupRestoreRequest) (api.BackupRestorePlan, error)
	BackupRestore(ctx context.Context, req api.BackupRestoreRequest, p api.Progress) error
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	routes := []router.Route{
		router.Handle(endpoint.BackupStatus, rt.status),
		router.HandleStream(endpoint.BackupConfigure, rt.configure),
		router.HandleNoResult(endpoint.BackupDisable, rt.disable),
		router.Handle(endpoint.BackupContents, rt.contents),
		router.Handle(endpoint.BackupList, rt.list),
		router.HandleStream(endpoint.BackupCreate, rt.create),
		router.HandleStream(endpoint.BackupRemove, rt.remove),
		router.HandleStream(endpoint.BackupCheck, rt.check),
		router.Handle(endpoint.BackupRestorePlan, rt.restorePlan),
		router.HandleStream(endpoint.BackupRestore, rt.restore),
	}
	if rt.Backend == nil {
		router.Disable(routes, "this host takes no backups")
	}
	return routes
}

func (rt *Router) status(r *router.Request, _ api.None) (api.BackupStatus, error) {
	return rt.Backend.BackupStatus(r.Context())
}

func (rt *Router) configure(w http.ResponseWriter, r *router.Request, spec api.BackupSpec) error {
	progress := streaming.NewProgress(w, r.ExplainError)
	return progress.Finish(rt.Backend.BackupConfigure(r.Context(), spec, progress))
}

func (rt *Router) disable(r *router.Request, _ api.None) error {
	return rt.Backend.BackupDisable(r.Context())
}

func (rt *Router) contents(r *router.Request, _ api.None) (api.BackupContents, error) {
	return rt.Backend.BackupContents(r.Context())
}

func (rt *Router) list(r *router.Request, _ api.None) ([]api.Backup, error) {
	all, err := rt.Backend.BackupList(r.Context())
	return router.OrEmpty(all), err
}

func (rt *Router) create(w http.ResponseWriter, r *router.Request, _ api.None) error {
	progress := streaming.NewProgress(w, r.ExplainError)
	return progress.Finish(rt.Backend.BackupCreate(r.Context(), progress))
}

func (rt *Router) check(w http.ResponseWriter, r *router.Request, req api.BackupCheckRequest) error {
	progress := streaming.NewProgress(w, r.ExplainError)
	return progress.Finish(rt.Backend.BackupCheck(r.Context(), req, progress))
}

func (rt *Router) restorePlan(r *router.Request, req api.BackupRestoreRequest) (api.BackupRestorePlan, error) {
	return rt.Backend.BackupRestorePlan(r.Context(), req)
}

func (rt *Router) restore(w http.ResponseWriter, r *router.Request, req api.BackupRestoreRequest) error {
	progress := streaming.NewProgress(w, r.ExplainError)
	return progress.Finish(rt.Backend.BackupRestore(r.Context(), req, progress))
}

func (rt *Router) remove(w http.ResponseWriter, r *router.Request, req api.BackupRemoveRequest) error {
	progress := streaming.NewProgress(w, r.ExplainError)
	return progress.Finish(rt.Backend.BackupRemove(r.Context(), req, progress))
}
