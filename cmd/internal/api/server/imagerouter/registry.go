package imagerouter

import (
	"net/http"

	"github.com/moby/moby/api/types/registry"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

func (rt *Router) imagesSave(w http.ResponseWriter, r *router.Request) error {
	if len(r.Query["names"]) == 0 {
		return apierror.Invalid("missing parameter: names")
	}
	for _, name := range r.Query["names"] {
		if err := rt.checkPlatform(r, "platform", name); err != nil {
			return err
		}
	}
	w.Header().Set("Content-Type", "application/x-tar")
	return rt.Registry.ImageSave(r.Context(), r.Query["names"], w)
}

func (rt *Router) imageSave(w http.ResponseWriter, r *router.Request) error {
	if err := rt.checkPlatform(r, "platform", r.Name); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/x-tar")
	return rt.Registry.ImageSave(r.Context(), []string{r.Name}, w)
}

// imagePush ignores the body, where old clients sent the credentials that are now in a header.
func (rt *Router) imagePush(w http.ResponseWriter, r *router.Request) error {
	tag := r.Query.Get("tag")
	ref, err := input.JoinTag(r.Name, tag)
	if err != nil {
		return err
	}
	if err := rt.checkPlatform(r, "platform", ref); err != nil {
		return err
	}
	progress := streaming.NewProgress(w, r.ExplainError)
	err = rt.Registry.ImagePush(r.Context(), r.Name, tag, r.Header.Get(registry.AuthHeader), progress)
	return progress.Finish(err)
}

func (rt *Router) registryLogin(w http.ResponseWriter, r *router.Request) error {
	var auth registry.AuthConfig
	if err := r.DecodeJSON(w, &auth); err != nil {
		return err
	}
	response, err := rt.Registry.RegistryLogin(r.Context(), auth)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, response)
}

func (rt *Router) distributionInspect(w http.ResponseWriter, r *router.Request) error {
	if _, err := input.JoinTag(r.Name, ""); err != nil {
		return err
	}
	response, err := rt.Registry.DistributionInspect(r.Context(), r.Name, r.Header.Get(registry.AuthHeader))
	if err != nil {
		return err
	}
	response.Platforms = router.OrEmpty(response.Platforms)
	return router.WriteJSON(w, http.StatusOK, response)
}
