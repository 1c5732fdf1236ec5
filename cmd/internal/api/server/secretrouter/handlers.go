package secretrouter

import (
	"context"
	"net/http"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// handlers serves the routes of secrets, or those of configs. Docker's API is the same for both, but has types of its own for each.
type handlers[Backend, Object, Spec any] struct {
	noun     string
	backend  Backend
	contents ReplaceBackend

	list       func(Backend, context.Context, api.Filters) ([]Object, error)
	inspect    func(b Backend, ctx context.Context, ref string) (Object, error)
	create     func(Backend, context.Context, Spec) (id string, err error)
	update     func(b Backend, ctx context.Context, ref string, version uint64, spec Spec) error
	remove     func(b Backend, ctx context.Context, ref string) error
	templating func(Spec) *swarm.Driver
}

func (h handlers[Backend, Object, Spec]) serveList(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}
	list, err := h.list(h.backend, r.Context(), filter)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, router.OrEmpty(list))
}

func (h handlers[Backend, Object, Spec]) serveInspect(w http.ResponseWriter, r *router.Request) error {
	object, err := h.inspect(h.backend, r.Context(), r.Name)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, object)
}

func (h handlers[Backend, Object, Spec]) serveCreate(w http.ResponseWriter, r *router.Request) error {
	var spec Spec
	if err := r.DecodeJSON(w, &spec); err != nil {
		return err
	}
	if h.templating(spec) != nil && !r.Version.Since(37) {
		return apierror.Invalid("%s templating is not supported on the specified API version: %s", h.noun, r.Version)
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()
	id, err := h.create(h.backend, ctx, spec)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusCreated, struct{ ID string }{ID: id})
}

func (h handlers[Backend, Object, Spec]) serveRemove(w http.ResponseWriter, r *router.Request) error {
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return h.remove(h.backend, ctx, r.Name)
	})
}

func (h handlers[Backend, Object, Spec]) serveUpdate(w http.ResponseWriter, r *router.Request) error {
	var spec Spec
	if err := r.DecodeJSON(w, &spec); err != nil {
		return err
	}
	version, err := r.ObjectVersion(h.noun)
	if err != nil {
		return apierror.Invalid("invalid %s version", h.noun)
	}
	return r.RunDetached(w, http.StatusOK, func(ctx context.Context) error {
		return h.update(h.backend, ctx, r.Name, version, spec)
	})
}

// serveReplace starts giving the services that use a secret or config its new content.
func (h handlers[Backend, Object, Spec]) serveReplace(r *router.Request, req api.ReplaceRequest) (api.Replacement, error) {
	return h.contents.Replace(r.Context(), h.noun, r.Name, req.Data)
}

// serveReplacement returns the progress of the latest serveReplace.
func (h handlers[Backend, Object, Spec]) serveReplacement(r *router.Request, _ api.None) (api.Replacement, error) {
	return h.contents.Replacement(r.Context(), h.noun, r.Name)
}
