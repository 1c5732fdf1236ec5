// Package buildrouter serves the API routes for builds: docker's classic builder, the two routes of buildx, and the build cache.
package buildrouter

import (
	"context"
	"io"
	"net"

	"github.com/moby/moby/api/types/build"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/runtime/image"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend Backend
	Builder BuilderBackend // nil if Backend builds on an external BuildKit
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	return []router.Route{
		router.NewRoute("POST", "/build", api.AllowWorker, rt.build),
		router.NewRoute("POST", "/grpc", api.AllowWorker, rt.builderAPI),
		router.NewRoute("POST", "/session", api.AllowWorker, rt.builderSession),
		router.NewRoute("POST", "/build/prune", api.AllowWorker, rt.buildPrune),
	}
}

// Backend is what the build route needs.
type Backend interface {
	// ImageBuild builds from the context in tar and returns the new image's ID.
	ImageBuild(ctx context.Context, o image.Build, tar io.Reader, p api.Progress) (id string, err error)
}

// BuilderBackend is the daemon's own BuildKit, which clients such as buildx use directly.
type BuilderBackend interface {
	// Dial connects to BuildKit's gRPC API.
	Dial(ctx context.Context) (net.Conn, error)
	// Session opens the connection over which BuildKit calls a client back. header describes the client's session.
	Session(ctx context.Context, header map[string][]string) (io.ReadWriteCloser, error)
	Cache(ctx context.Context) ([]build.CacheRecord, error)
	Prune(ctx context.Context, o image.CachePrune) (build.CachePruneReport, error)
}

// noBuilder is the error text for requests that need a BuilderBackend.
const noBuilder = "this daemon builds on the BuildKit that --buildkit names, and serves only docker's classic builder; " +
	"build with \"minictl build\" or \"DOCKER_BUILDKIT=0 docker build\""
