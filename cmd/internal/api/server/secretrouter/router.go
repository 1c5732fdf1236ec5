// Package secretrouter serves the API routes for secrets and configs.
package secretrouter

import (
	"context"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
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
	secrets := handlers[SecretBackend, swarm.Secret, swarm.SecretSpec]{
		noun: "secret", backend: rt.Secrets, contents: rt.Contents,
		list: SecretBackend.SecretList, inspect: SecretBackend.SecretInspect,
		create: SecretBackend.SecretCreate, update: SecretBackend.SecretUpdate, remove: SecretBackend.SecretRemove,
		templating: func(spec swarm.SecretSpec) *swarm.Driver { return spec.Templating },
	}
	configs := handlers[ConfigBackend, swarm.Config, swarm.ConfigSpec]{
		noun: "config", backend: rt.Configs, contents: rt.Contents,
		list: ConfigBackend.ConfigList, inspect: ConfigBackend.ConfigInspect,
		create: ConfigBackend.ConfigCreate, update: ConfigBackend.ConfigUpdate, remove: ConfigBackend.ConfigRemove,
		templating: func(spec swarm.ConfigSpec) *swarm.Driver { return spec.Templating },
	}

	return []router.Route{
		router.NewRoute("GET", "/secrets", api.RequireCluster, secrets.serveList),
		router.NewRoute("POST", "/secrets/create", api.RequireCluster, secrets.serveCreate),
		router.NewRoute("GET", "/secrets/{id}", api.RequireCluster, secrets.serveInspect),
		router.NewRoute("DELETE", "/secrets/{id}", api.RequireCluster, secrets.serveRemove),
		router.NewRoute("POST", "/secrets/{id}/update", api.RequireCluster, secrets.serveUpdate),
		router.Handle(endpoint.SecretReplace, secrets.serveReplace),
		router.Handle(endpoint.SecretReplacement, secrets.serveReplacement),

		router.NewRoute("GET", "/configs", api.RequireCluster, configs.serveList),
		router.NewRoute("POST", "/configs/create", api.RequireCluster, configs.serveCreate),
		router.NewRoute("GET", "/configs/{id}", api.RequireCluster, configs.serveInspect),
		router.NewRoute("DELETE", "/configs/{id}", api.RequireCluster, configs.serveRemove),
		router.NewRoute("POST", "/configs/{id}/update", api.RequireCluster, configs.serveUpdate),
		router.Handle(endpoint.ConfigReplace, configs.serveReplace),
		router.Handle(endpoint.ConfigReplacement, configs.serveReplacement),
	}
}

// SecretBackend is what the secret routes need. It never returns a secret's data.
type SecretBackend interface {
	SecretList(ctx context.Context, f api.Filters) ([]swarm.Secret, error)
	SecretInspect(ctx context.Context, ref string) (swarm.Secret, error)
	SecretCreate(ctx context.Context, spec swarm.SecretSpec) (id string, err error)
	SecretUpdate(ctx context.Context, ref string, version uint64, spec swarm.SecretSpec) error
	SecretRemove(ctx context.Context, ref string) error
}

// ConfigBackend is what the routes of configs need.
type ConfigBackend interface {
	ConfigList(ctx context.Context, f api.Filters) ([]swarm.Config, error)
	ConfigInspect(ctx context.Context, ref string) (swarm.Config, error)
	ConfigCreate(ctx context.Context, spec swarm.ConfigSpec) (id string, err error)
	ConfigUpdate(ctx context.Context, ref string, version uint64, spec swarm.ConfigSpec) error
	ConfigRemove(ctx context.Context, ref string) error
}

// ReplaceBackend changes the content of a secret or a config, as noun says, in the services that use it.
type ReplaceBackend interface {
	Replace(ctx context.Context, noun, ref string, data []byte) (api.Replacement, error)
	Replacement(ctx context.Context, noun, ref string) (api.Replacement, error)
}
