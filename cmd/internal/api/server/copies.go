package server

import (
	"context"
	"io"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// CopyBackend takes copies of volumes, and puts them into service. Docker has no such routes.
type CopyBackend interface {
	VolumeCopy(ctx context.Context, req api.VolumeCopyRequest, p api.Progress) error
	VolumeSchedule(ctx context.Context, s api.CopySchedule) error
	VolumeCopyStatus(ctx context.Context) ([]api.VolumeCopyStatus, error)
	VolumeCopyList(ctx context.Context, volume string) (api.VolumeCopyList, error)
	VolumeCopyRemove(ctx context.Context, ref api.CopyRef) ([]api.VolumeCopy, error)
	VolumeCopyExport(ctx context.Context, ref api.CopyRef, w io.Writer) error
	VolumeRestorePlan(ctx context.Context, req api.VolumeRestoreRequest) (api.VolumeRestorePlan, error)
	VolumeRestore(ctx context.Context, req api.VolumeRestoreRequest, p api.Progress) error
}

// copyRoutes are not below /volumes, where every word is a volume's name, and which concerns this host alone.
func (s *server) copyRoutes() []route {
	routes := []route{
		{"GET", "/copies", s.copyList},
		{"DELETE", "/copies", s.copyRemove},
		{"GET", "/copies/status", s.copyStatus},
		{"GET", "/copies/export", s.copyExport},
		{"POST", "/copies/create", s.copyCreate},
		{"POST", "/copies/schedule", s.copySchedule},
		{"POST", "/copies/restore/plan", s.copyRestorePlan},
		{"POST", "/copies/restore", s.copyRestore},
	}

	if s.Copies == nil {
		for i := range routes {
			routes[i].serve = func(http.ResponseWriter, *call) error {
				return apierror.Unsupported("this host keeps no copies of volumes")
			}
		}
	}
	return routes
}

// copyRef reads the parameters that select copies.
func (c *call) copyRef() (api.CopyRef, error) {
	ref := api.CopyRef{Volume: c.text("volume"), From: c.text("from"), ID: c.text("id")}
	if ref.Volume == "" {
		return ref, apierror.Invalid("the name of a volume is needed")
	}

	var err error
	if ref.At, err = filters.Time(c.text("at")); err == nil && ref.At.IsZero() && c.query.Has("at") { // which would select all
		err = apierror.Invalid("invalid time %s: want Unix seconds or RFC 3339", input.Quote(c.text("at")))
	}
	return ref, err
}

func (s *server) copyList(w http.ResponseWriter, c *call) error {
	ref, err := c.copyRef()
	if err != nil {
		return err
	}

	list, err := s.Copies.VolumeCopyList(c.Context(), ref.Volume)
	if err != nil {
		return err
	}

	list.Copies = orEmpty(list.Copies)
	return writeJSON(w, http.StatusOK, list)
}

func (s *server) copyRemove(w http.ResponseWriter, c *call) error {
	ref, err := c.copyRef()
	if err != nil {
		return err
	}

	ctx, cancel := c.detached()
	defer cancel()

	removed, err := s.Copies.VolumeCopyRemove(ctx, ref)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, orEmpty(removed))
}

func (s *server) copyStatus(w http.ResponseWriter, c *call) error {
	all, err := s.Copies.VolumeCopyStatus(c.Context())
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, orEmpty(all))
}

// copyExport logs why it broke off, because the client sees only that it did.
func (s *server) copyExport(w http.ResponseWriter, c *call) error {
	ref, err := c.copyRef()
	if err != nil {
		return err
	}

	w.Header().Set("Content-Type", "application/x-tar")
	archive := &recorder{ResponseWriter: w}
	if err = s.Copies.VolumeCopyExport(c.Context(), ref, archive); err != nil && archive.begun {
		s.Log.Warn("the export of a copy broke off", "volume", input.Clip(ref.Volume), "err", err)
	}
	return err
}

func (s *server) copyCreate(w http.ResponseWriter, c *call) error {
	var req api.VolumeCopyRequest
	if err := c.body(w, &req); err != nil {
		return err
	}

	p := streaming.NewProgress(w, s.message)
	return p.Finish(s.Copies.VolumeCopy(c.Context(), req, p))
}

func (s *server) copySchedule(w http.ResponseWriter, c *call) error {
	var req api.CopySchedule
	if err := c.body(w, &req); err != nil {
		return err
	}
	return c.do(w, http.StatusNoContent, func(ctx context.Context) error { return s.Copies.VolumeSchedule(ctx, req) })
}

func (s *server) copyRestorePlan(w http.ResponseWriter, c *call) error {
	var req api.VolumeRestoreRequest
	if err := c.body(w, &req); err != nil {
		return err
	}

	plan, err := s.Copies.VolumeRestorePlan(c.Context(), req)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, plan)
}

func (s *server) copyRestore(w http.ResponseWriter, c *call) error {
	var req api.VolumeRestoreRequest
	if err := c.body(w, &req); err != nil {
		return err
	}

	p := streaming.NewProgress(w, s.message)
	return p.Finish(s.Copies.VolumeRestore(c.Context(), req, p))
}
