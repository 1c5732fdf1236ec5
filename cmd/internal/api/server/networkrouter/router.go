// Package networkrouter serves the API routes for networks.
package networkrouter

import (
	"context"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend Backend
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	return []router.Route{
		router.NewRoute("GET", "/networks", api.AllowWorker, rt.networkList),
		router.NewRoute("POST", "/networks/create", api.AllowWorker, rt.networkCreate),
		router.NewRoute("POST", "/networks/prune", api.AllowWorker, rt.networkPrune),
		router.NewRoute("GET", "/networks/{id}", api.AllowWorker, rt.networkInspect),
		router.NewRoute("DELETE", "/networks/{id}", api.AllowWorker, rt.networkRemove),
		router.NewRoute("POST", "/networks/{id}/connect", api.AllowWorker, rt.networkConnect),
		router.NewRoute("POST", "/networks/{id}/disconnect", api.AllowWorker, rt.networkDisconnect),
		router.Handle(endpoint.NetworkUpdate, rt.networkUpdate),
	}
}

// Backend is what the network routes need.
type Backend interface {
	NetworkList(ctx context.Context, f api.Filters) ([]network.Summary, error)
	NetworkInspect(ctx context.Context, ref, scope string, verbose bool) (api.NetworkInspect, error)
	NetworkCreate(ctx context.Context, req network.CreateRequest) (network.CreateResponse, error)
	NetworkUpdate(ctx context.Context, ref string, req api.NetworkUpdateRequest) (api.NetworkUpdateResponse, error)
	NetworkRemove(ctx context.Context, ref string) error
	NetworkConnect(ctx context.Context, ref string, req network.ConnectRequest) error
	NetworkDisconnect(ctx context.Context, ref string, req network.DisconnectRequest) error
	NetworkPrune(ctx context.Context, f api.Filters) (network.PruneReport, error)
}
