package secretrouter

import (
	"context"
	"net/http"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// SecretBackend is what the secret routes need. It never returns a secret's data.
type SecretBackend interface {
	SecretList(ctx context.Context, f api.Filters) ([]swarm.Secret, error)
	SecretInspect(ctx context.Context, ref string) (swarm.Secret, error)
	SecretCreate(ctx context.Context, spec swarm.SecretSpec) (id string, err error)
	SecretUpdate(ctx context.Context, ref string, version uint64, spec swarm.SecretSpec) error
	SecretRemove(ctx context.Context, ref string) error
}

func (rt *Router) secretList(w http.ResponseWriter, r *router.Request) error {
	filter, err := r.Filters()
	if err != nil {
		return err
	}
	list, err := rt.Secrets.SecretList(r.Context(), filter)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, router.OrEmpty(list))
}

func (rt *Router) secretInspect(w http.ResponseWriter, r *router.Request) error {
	secret, err := rt.Secrets.SecretInspect(r.Context(), r.Name)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, secret)
}

func (rt *Router) secretCreate(w http.ResponseWriter, r *router.Request) error {
	var spec swarm.SecretSpec
	if err := r.DecodeJSON(w, &spec); err != nil {
		return err
	}
	if err := checkTemplating(r, "secret", spec.Templating); err != nil {
		return err
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()
	id, err := rt.Secrets.SecretCreate(ctx, spec)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusCreated, swarm.SecretCreateResponse{ID: id})
}

func (rt *Router) secretRemove(w http.ResponseWriter, r *router.Request) error {
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return rt.Secrets.SecretRemove(ctx, r.Name)
	})
}

func (rt *Router) secretUpdate(w http.ResponseWriter, r *router.Request) error {
	var spec swarm.SecretSpec
	if err := r.DecodeJSON(w, &spec); err != nil {
		return err
	}
	version, err := r.ObjectVersion("secret")
	if err != nil {
		return apierror.Invalid("invalid secret version")
	}
	return r.RunDetached(w, http.StatusOK, func(ctx context.Context) error {
		return rt.Secrets.SecretUpdate(ctx, r.Name, version, spec)
	})
}

// secretReplace starts giving the services that use a secret its new content.
func (rt *Router) secretReplace(r *router.Request, req api.ReplaceRequest) (api.Replacement, error) {
	return rt.Contents.Replace(r.Context(), "secret", r.Name, req.Data)
}

// secretReplacement returns the progress of the latest secretReplace.
func (rt *Router) secretReplacement(r *router.Request, _ api.None) (api.Replacement, error) {
	return rt.Contents.Replacement(r.Context(), "secret", r.Name)
}
