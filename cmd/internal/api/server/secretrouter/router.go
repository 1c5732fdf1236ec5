// Package secretrouter serves the API routes for secrets and configs.
package secretrouter

import (
	"context"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Secrets  SecretBackend
	Configs  ConfigBackend
	Contents ReplaceBackend
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	return []router.Route{
		router.NewRoute("GET", "/secrets", api.RequireCluster, rt.secretList),
		router.NewRoute("POST", "/secrets/create", api.RequireCluster, rt.secretCreate),
		router.NewRoute("GET", "/secrets/{id}", api.RequireCluster, rt.secretInspect),
		router.NewRoute("DELETE", "/secrets/{id}", api.RequireCluster, rt.secretRemove),
		router.NewRoute("POST", "/secrets/{id}/update", api.RequireCluster, rt.secretUpdate),
		router.Handle(endpoint.SecretReplace, rt.secretReplace),
		router.Handle(endpoint.SecretReplacement, rt.secretReplacement),

		router.NewRoute("GET", "/configs", api.RequireCluster, rt.configList),
		router.NewRoute("POST", "/configs/create", api.RequireCluster, rt.configCreate),
		router.NewRoute("GET", "/configs/{id}", api.RequireCluster, rt.configInspect),
		router.NewRoute("DELETE", "/configs/{id}", api.RequireCluster, rt.configRemove),
		router.NewRoute("POST", "/configs/{id}/update", api.RequireCluster, rt.configUpdate),
		router.Handle(endpoint.ConfigReplace, rt.configReplace),
		router.Handle(endpoint.ConfigReplacement, rt.configReplacement),
	}
}

// ReplaceBackend changes the content of a secret or a config, as noun says, in the services that use it.
type ReplaceBackend interface {
	Replace(ctx context.Context, noun, ref string, data []byte) (api.Replacement, error)
	Replacement(ctx context.Context, noun, ref string) (api.Replacement, error)
}

// checkTemplating rejects templating for API versions that predate it.
func checkTemplating(r *router.Request, noun string, t *swarm.Driver) error {
	if t != nil && !r.Version.Since(37) {
		return apierror.Invalid("%s templating is not supported on the specified API version: %s", noun, r.Version)
	}
	return nil
}
