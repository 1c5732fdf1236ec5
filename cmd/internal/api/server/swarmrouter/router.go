// Package swarmrouter serves the API routes for docker swarm and docker node, by mapping them onto minictl's cluster.
package swarmrouter

import (
	"context"
	"log/slog"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend    Backend
	System     InfoBackend
	Membership router.Membership
	Log        *slog.Logger
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	return []router.Route{
		router.NewRoute("POST", "/swarm/init", api.AllowAnyRole|api.RequireLocal, rt.swarmInit),
		router.NewRoute("POST", "/swarm/join", api.AllowAnyRole|api.RequireLocal, rt.swarmJoin),
		router.NewRoute("POST", "/swarm/leave", api.AllowAnyRole|api.RequireLocal, rt.swarmLeave).WithLeaveAdvice(),
		router.NewRoute("POST", "/swarm/update", api.AllowWitness|api.RequireCluster, rt.swarmUpdate),
		router.NewRoute("GET", "/swarm", api.AllowWitness|api.RequireCluster, rt.swarmInspect),
		router.NewRoute("GET", "/nodes", api.AllowWitness, rt.nodeList),
		router.NewRoute("GET", "/nodes/{id}", api.AllowWitness, rt.nodeInspect),
		router.NewRoute("DELETE", "/nodes/{id}", api.AllowWitness, rt.nodeRemove),
		router.NewRoute("POST", "/nodes/{id}/update", api.AllowWitness, rt.nodeUpdate),
	}
}

// Backend is what the swarm and node routes need.
type Backend interface {
	ClusterInit(ctx context.Context, req api.ClusterInitRequest) (api.ClusterInitResponse, error)
	ClusterJoin(ctx context.Context, req api.ClusterJoinRequest) (api.ClusterJoinResponse, error)
	ClusterLeave(ctx context.Context, force bool) error
	// ClusterRecover makes this host the leader after quorum was lost. With dryRun it only describes the effects.
	ClusterRecover(ctx context.Context, dryRun bool) (api.ClusterRecoverResponse, error)
	ClusterStatus(ctx context.Context) (api.ClusterStatus, error)
	ClusterToken(ctx context.Context, role swarm.NodeRole, rotate bool) (api.ClusterToken, error)
	JoinTokens(ctx context.Context) (swarm.JoinTokens, error)
	// ClusterRotation returns the progress of replacing the certificate authority.
	ClusterRotation(ctx context.Context) (api.ClusterRotation, error)
	// SwarmUpdate replaces the cluster's settings if version is still current, or is 0.
	SwarmUpdate(ctx context.Context, version uint64, spec swarm.Spec) error
	NodeList(ctx context.Context, f api.Filters) ([]swarm.Node, error)
	NodeInspect(ctx context.Context, ref string) (swarm.Node, error)
	NodeRemove(ctx context.Context, ref string, force bool) error
	// NodeUpdate replaces a node's spec if version is still current.
	NodeUpdate(ctx context.Context, ref string, version uint64, spec swarm.NodeSpec) error
}

// InfoBackend supplies docker info, which includes the cluster's settings.
type InfoBackend interface {
	Info(ctx context.Context, findings []api.Finding) (system.Info, error)
}

// swarmError maps wrong-state errors to 503 instead of 409, as docker does on the swarm routes.
func swarmError(err error) error {
	switch errdefs.Resolve(err) {
	case errdefs.ErrFailedPrecondition, errdefs.ErrConflict, errdefs.ErrAlreadyExists: //nolint:errorlint // Resolve returns a bare class
		return errdefs.ErrUnavailable.WithMessage(router.ErrorText(err))
	}
	return err
}
