package volumerouter

import (
	"context"
	"net/http"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// volumeList answers an object, unlike the other lists.
func (rt *Router) volumeList(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}
	list, err := rt.Backend.VolumeList(r.Context(), filter)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, volume.ListResponse{Volumes: router.OrEmpty(list), Warnings: []string{}})
}

// volumeInspect answers null for unset labels and options, as docker does.
func (rt *Router) volumeInspect(w http.ResponseWriter, r *router.Request) error {
	v, err := rt.Backend.VolumeInspect(r.Context(), r.Name)
	if err != nil {
		return rt.locateMissingVolume(r.Context(), r.Name, err)
	}
	return router.WriteJSON(w, http.StatusOK, v)
}

// volumeCreate answers 201 even if the volume exists. An empty name creates an anonymous volume.
func (rt *Router) volumeCreate(w http.ResponseWriter, r *router.Request) error {
	var req volume.CreateRequest
	if err := r.DecodeJSON(w, &req); err != nil {
		return err
	}
	if err := labelcheck.In(labelcheck.Volume, req.Labels).Err(); err != nil {
		return err
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()
	v, err := rt.Backend.VolumeCreate(ctx, req)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusCreated, v)
}

// volumeRemove answers 204; a volume in use is the back end's 409.
func (rt *Router) volumeRemove(w http.ResponseWriter, r *router.Request) error {
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		err := rt.Backend.VolumeRemove(ctx, r.Name, r.BoolParam("force"))
		return rt.locateMissingVolume(ctx, r.Name, err)
	})
}

// volumePrune removes all unused volumes before API 1.42. Since then it removes only anonymous ones by default.
func (rt *Router) volumePrune(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}

	if !r.Version.Since(42) {
		if filter == nil {
			filter = api.Filters{}
		}
		filter["all"] = map[string]bool{"true": true}
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()

	report, err := rt.Backend.VolumePrune(ctx, filter)
	if err != nil {
		return err
	}

	report.VolumesDeleted = router.OrEmpty(report.VolumesDeleted)
	return router.WriteJSON(w, http.StatusOK, report)
}

// locateMissingVolume adds to a "not found" error the other hosts that have a volume of that name.
func (rt *Router) locateMissingVolume(ctx context.Context, name string, err error) error {
	if rt.Locator == nil || !errdefs.IsNotFound(err) {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, router.LocateTimeout)
	defer cancel()
	return router.WithOtherHosts(err, rt.Locator.VolumeElsewhere(ctx, name))
}
