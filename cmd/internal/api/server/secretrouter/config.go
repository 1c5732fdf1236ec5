package secretrouter

import (
	"context"
	"net/http"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// ConfigBackend is what the routes of configs need.
type ConfigBackend interface {
	ConfigList(ctx context.Context, f api.Filters) ([]swarm.Config, error)
	ConfigInspect(ctx context.Context, ref string) (swarm.Config, error)
	ConfigCreate(ctx context.Context, spec swarm.ConfigSpec) (id string, err error)
	ConfigUpdate(ctx context.Context, ref string, version uint64, spec swarm.ConfigSpec) error
	ConfigRemove(ctx context.Context, ref string) error
}

func (rt *Router) configList(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}
	list, err := rt.Configs.ConfigList(r.Context(), filter)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, router.OrEmpty(list))
}

func (rt *Router) configInspect(w http.ResponseWriter, r *router.Request) error {
	config, err := rt.Configs.ConfigInspect(r.Context(), r.Name)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, config)
}

func (rt *Router) configCreate(w http.ResponseWriter, r *router.Request) error {
	var spec swarm.ConfigSpec
	if err := r.DecodeJSON(w, &spec); err != nil {
		return err
	}
	if err := checkTemplating(r, "config", spec.Templating); err != nil {
		return err
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()
	id, err := rt.Configs.ConfigCreate(ctx, spec)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusCreated, swarm.ConfigCreateResponse{ID: id})
}

func (rt *Router) configRemove(w http.ResponseWriter, r *router.Request) error {
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return rt.Configs.ConfigRemove(ctx, r.Name)
	})
}

func (rt *Router) configUpdate(w http.ResponseWriter, r *router.Request) error {
	var spec swarm.ConfigSpec
	if err := r.DecodeJSON(w, &spec); err != nil {
		return err
	}
	version, err := r.ObjectVersion("config")
	if err != nil {
		return apierror.Invalid("invalid config version")
	}
	return r.RunDetached(w, http.StatusOK, func(ctx context.Context) error {
		return rt.Configs.ConfigUpdate(ctx, r.Name, version, spec)
	})
}

// configReplace starts giving the services that use a config its new content.
func (rt *Router) configReplace(r *router.Request, req api.ReplaceRequest) (api.Replacement, error) {
	return rt.Contents.Replace(r.Context(), "config", r.Name, req.Data)
}

// configReplacement returns the progress of the latest configReplace.
func (rt *Router) configReplacement(r *router.Request, _ api.None) (api.Replacement, error) {
	return rt.Contents.Replacement(r.Context(), "config", r.Name)
}
