// Package copyrouter serves the API routes for dated snapshots of volumes, which the API calls copies.
package copyrouter

import (
	"context"
	"io"
	"log/slog"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend Backend // optional
	Log     *slog.Logger
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	routes := []router.Route{
		router.Handle(endpoint.CopyList, rt.copyList),
		router.Handle(endpoint.CopyRemove, rt.copyRemove),
		router.Handle(endpoint.CopyStatus, rt.copyStatus),
		router.HandleStream(endpoint.CopyExport, rt.copyExport),
		router.HandleStream(endpoint.CopyCreate, rt.copyCreate),
		router.HandleNoResult(endpoint.CopySchedule, rt.copySchedule),
		router.Handle(endpoint.CopyRestorePlan, rt.copyRestorePlan),
		router.HandleStream(endpoint.CopyRestore, rt.copyRestore),
		router.HandleStream(endpoint.CopyReflinks, rt.copyReflinks),
		router.Handle(endpoint.CopyHandoverPlan, rt.copyHandoverPlan),
		router.HandleStream(endpoint.CopyHandover, rt.copyHandover),
	}
	if rt.Backend == nil {
		router.Disable(routes, "this host keeps no copies of volumes")
	}
	return routes
}

// Backend takes copies of volumes, and restores volumes from them. Docker has no such routes.
type Backend interface {
	VolumeCopy(ctx context.Context, req api.VolumeCopyRequest, p api.Progress) error
	VolumeSchedule(ctx context.Context, s api.CopySchedule) error
	VolumeCopyStatus(ctx context.Context) ([]api.VolumeCopyStatus, error)
	UncopiedPaths(ctx context.Context) ([]string, error)
	VolumeCopyList(ctx context.Context, volume string) (api.VolumeCopyList, error)
	VolumeCopyRemove(ctx context.Context, ref api.CopyRef) ([]api.VolumeCopy, error)
	VolumeCopyExport(ctx context.Context, ref api.CopyRef, w io.Writer) error
	VolumeReflinks(ctx context.Context, req api.VolumeReflinksRequest, p api.Progress) error
	CopyHandoverPlan(ctx context.Context, req api.CopyHandoverRequest) ([]api.CopyHandover, error)
	CopyHandover(ctx context.Context, req api.CopyHandoverRequest, p api.Progress) error
	VolumeRestorePlan(ctx context.Context, req api.VolumeRestoreRequest) (api.VolumeRestorePlan, error)
	VolumeRestore(ctx context.Context, req api.VolumeRestoreRequest, p api.Progress) error
}

func (rt *Router) copyList(r *router.Request, volume string) (api.VolumeCopyList, error) {
	list, err := rt.Backend.VolumeCopyList(r.Context(), volume)
	list.Copies = router.OrEmpty(list.Copies)
	return list, err
}

func (rt *Router) copyRemove(r *router.Request, ref api.CopyRef) ([]api.VolumeCopy, error) {
	removed, err := rt.Backend.VolumeCopyRemove(r.Context(), ref)
	return router.OrEmpty(removed), err
}

func (rt *Router) copyStatus(r *router.Request, _ api.None) ([]api.VolumeCopyStatus, error) {
	statuses, err := rt.Backend.VolumeCopyStatus(r.Context())
	return router.OrEmpty(statuses), err
}

func (rt *Router) copyExport(w http.ResponseWriter, r *router.Request, ref api.CopyRef) error {
	archive := &router.TrackingWriter{ResponseWriter: w}
	err := rt.Backend.VolumeCopyExport(r.Context(), ref, archive)
	if err != nil && archive.Begun {
		// The client sees only a truncated archive, so the log must have the reason.
		rt.Log.Warn("the export of a copy broke off", "volume", input.Clip(ref.Volume), "err", err)
	}
	return err
}

func (rt *Router) copyCreate(w http.ResponseWriter, r *router.Request, req api.VolumeCopyRequest) error {
	progress := streaming.NewProgress(w, r.ExplainError)
	err := rt.Backend.VolumeCopy(r.Context(), req, progress)
	return progress.Finish(err)
}

func (rt *Router) copySchedule(r *router.Request, schedule api.CopySchedule) error {
	return rt.Backend.VolumeSchedule(r.Context(), schedule)
}

func (rt *Router) copyRestorePlan(r *router.Request, req api.VolumeRestoreRequest) (api.VolumeRestorePlan, error) {
	return rt.Backend.VolumeRestorePlan(r.Context(), req)
}

func (rt *Router) copyRestore(w http.ResponseWriter, r *router.Request, req api.VolumeRestoreRequest) error {
	progress := streaming.NewProgress(w, r.ExplainError)
	err := rt.Backend.VolumeRestore(r.Context(), req, progress)
	return progress.Finish(err)
}

func (rt *Router) copyReflinks(w http.ResponseWriter, r *router.Request, req api.VolumeReflinksRequest) error {
	progress := streaming.NewProgress(w, r.ExplainError)
	err := rt.Backend.VolumeReflinks(r.Context(), req, progress)
	return progress.Finish(err)
}

func (rt *Router) copyHandoverPlan(r *router.Request, req api.CopyHandoverRequest) ([]api.CopyHandover, error) {
	plans, err := rt.Backend.CopyHandoverPlan(r.Context(), req)
	return router.OrEmpty(plans), err
}

func (rt *Router) copyHandover(w http.ResponseWriter, r *router.Request, req api.CopyHandoverRequest) error {
	progress := streaming.NewProgress(w, r.ExplainError)
	err := rt.Backend.CopyHandover(r.Context(), req, progress)
	return progress.Finish(err)
}
