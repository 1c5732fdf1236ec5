package server

import (
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// unsupportedRoutes returns the docker routes that minictl refuses, each with an explanation.
func unsupportedRoutes() []router.Route {
	const (
		noCheckpoint = "checkpoints are not supported"
		noLock       = "locking the cluster is not supported"
	)
	refuse := func(method, pattern string, access api.Access, explanation string) router.Route {
		return router.NewRoute(method, pattern, access, router.Unsupported(explanation))
	}

	return []router.Route{
		refuse(anyMethod, "/containers/{id}/checkpoints", api.AllowWorker, noCheckpoint),
		refuse(anyMethod, "/containers/{id}/checkpoints/{name...}", api.AllowWorker, noCheckpoint),
		refuse("POST", "/build/cancel", api.AllowWorker,
			"cancelling a build by its ID is not supported; end the client that started it"),
		refuse("GET", "/images/search", api.AllowWorker,
			"searching a registry is not supported; use the registry's web page instead"),
		refuse("GET", "/images/{name...}/attestations", api.AllowWorker, "image attestations are not supported"),
		refuse("PUT", "/volumes/{name}", api.AllowWorker,
			"changing a volume is not supported; only cluster volumes can be changed, and there are none"),
		refuse("GET", "/swarm/unlockkey", api.AllowWitness, noLock),
		refuse("POST", "/swarm/unlock", api.AllowWitness, noLock),
		refuse(anyMethod, "/plugins/{name...}", api.AllowWorker,
			"docker's managed plugins are not supported; a standalone plugin is found by its socket in /run/docker/plugins"),
	}
}
