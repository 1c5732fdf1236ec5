package clusterrouter

import (
	"cmp"
	"context"
	"net/http"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// MembershipBackend changes who is in the cluster, and the cluster's settings.
type MembershipBackend interface {
	ClusterInit(ctx context.Context, req api.ClusterInitRequest) (api.ClusterInitResponse, error)
	ClusterJoin(ctx context.Context, req api.ClusterJoinRequest) (api.ClusterJoinResponse, error)
	ClusterLeave(ctx context.Context, force bool) error
	ClusterToken(ctx context.Context, role swarm.NodeRole, rotate bool) (api.ClusterToken, error)
	// ClusterRole promotes or demotes a node.
	ClusterRole(ctx context.Context, req api.ClusterRoleRequest) (api.ClusterRoleResponse, error)
	ClusterAdvertise(ctx context.Context, req api.ClusterAdvertiseRequest) (api.ClusterAdvertiseResponse, error)
	// ClusterFind contacts a member, given by name or ID, at its new address.
	ClusterFind(ctx context.Context, node, addr string) (api.ClusterFindResponse, error)
	// ClusterRotateCA starts replacing the certificate authority. With finish it completes the rotation without waiting
	// for lagging hosts.
	ClusterRotateCA(ctx context.Context, finish bool) error
	ClusterRotation(ctx context.Context) (api.ClusterRotation, error)
	// ClusterUpdate returns once the change is stored. The hosts follow in the background.
	ClusterUpdate(ctx context.Context, req api.ClusterUpdateRequest) error
	ClusterUpdateProgress(ctx context.Context) (api.ClusterUpdateProgress, error)
}

func (rt *Router) clusterInit(r *router.Request, req api.ClusterInitRequest) (api.ClusterInitResponse, error) {
	return rt.Backend.ClusterInit(r.Context(), req)
}

func (rt *Router) clusterJoin(r *router.Request, req api.ClusterJoinRequest) (api.ClusterJoinResponse, error) {
	// Reject an incomplete request before the host discards any state for the join.
	if req.Token == "" || req.Remote == "" {
		return api.ClusterJoinResponse{}, apierror.Invalid(
			"join cluster: token and address of a member are needed; \"minictl cluster token\" on a manager prints both")
	}
	return rt.Backend.ClusterJoin(r.Context(), req)
}

func (rt *Router) clusterLeave(r *router.Request, force bool) error {
	return rt.Backend.ClusterLeave(r.Context(), force)
}

func (rt *Router) clusterToken(r *router.Request, req endpoint.TokenRequest) (api.ClusterToken, error) {
	// A GET must be safe to repeat.
	if req.Rotate && r.Method != http.MethodPost {
		return api.ClusterToken{}, apierror.Invalid("rotate cluster token: use POST")
	}

	role := cmp.Or(req.Role, swarm.NodeRoleManager)
	if err := checkRole(role); err != nil {
		return api.ClusterToken{}, err
	}
	return rt.Backend.ClusterToken(r.Context(), role, req.Rotate)
}

func (rt *Router) clusterRole(r *router.Request, req api.ClusterRoleRequest) (api.ClusterRoleResponse, error) {
	if err := checkRole(req.Role); err != nil {
		return api.ClusterRoleResponse{}, err
	}
	return rt.Backend.ClusterRole(r.Context(), req)
}

func checkRole(role swarm.NodeRole) error {
	if role != swarm.NodeRoleManager && role != swarm.NodeRoleWorker {
		return apierror.Invalid("invalid role %s: want manager or worker", input.Quote(string(role)))
	}
	return nil
}

func (rt *Router) clusterAdvertise(r *router.Request, req api.ClusterAdvertiseRequest) (api.ClusterAdvertiseResponse, error) {
	return rt.Backend.ClusterAdvertise(r.Context(), req)
}

func (rt *Router) clusterFind(r *router.Request, req api.ClusterFindRequest) (api.ClusterFindResponse, error) {
	return rt.Backend.ClusterFind(r.Context(), req.Node, req.Addr)
}

func (rt *Router) clusterRotateCA(r *router.Request, finish bool) error {
	return rt.Backend.ClusterRotateCA(r.Context(), finish)
}

func (rt *Router) clusterRotation(r *router.Request, _ api.None) (api.ClusterRotation, error) {
	rotation, err := rt.Backend.ClusterRotation(r.Context())
	rotation.Waiting = router.OrEmpty(rotation.Waiting)
	return rotation, err
}

func (rt *Router) clusterUpdate(r *router.Request, req api.ClusterUpdateRequest) error {
	return rt.Backend.ClusterUpdate(r.Context(), req)
}

func (rt *Router) clusterUpdateProgress(r *router.Request, _ api.None) (api.ClusterUpdateProgress, error) {
	progress, err := rt.Backend.ClusterUpdateProgress(r.Context())
	progress.Waiting = router.OrEmpty(progress.Waiting)
	return progress, err
}
