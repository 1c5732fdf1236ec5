package clusterrouter

import (
	"context"
	"io"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// RecoveryBackend brings a cluster back after it has lost its quorum or its hosts.
type RecoveryBackend interface {
	// ClusterRecover makes this host the leader after quorum was lost. With dryRun it only describes the effects.
	ClusterRecover(ctx context.Context, dryRun bool) (api.ClusterRecoverResponse, error)
	// ClusterRejoin abandons this partition of a cluster that was recovered in two places.
	ClusterRejoin(ctx context.Context, req api.ClusterRejoinRequest) error
	// ClusterRejoinPlan describes what ClusterRejoin would stop.
	ClusterRejoinPlan(ctx context.Context, req api.ClusterRejoinRequest) (api.ClusterRejoinPlan, error)
	// ClusterDismissDropped stops reporting the services that this host has lost by rejoining.
	ClusterDismissDropped(ctx context.Context) error
	// ClusterClaim lets this clone of a member's machine take that member's place.
	ClusterClaim(ctx context.Context) error
	// ClusterBackup writes the cluster's state, including private keys. It writes nothing if it fails.
	ClusterBackup(ctx context.Context, w io.Writer) error
	// ClusterRestore gives this host, which must be alone, the state and identity in the backup.
	ClusterRestore(ctx context.Context, req api.ClusterRestoreRequest, backup io.Reader) (api.ClusterRestoreResponse, error)
	// ClusterRestorePlan describes what ClusterRestore would do.
	ClusterRestorePlan(ctx context.Context, req api.ClusterRestoreRequest, backup io.Reader) (api.ClusterRestorePlan, error)
	// ClusterAccept lets a member of a restored backup, by name or ID, come back.
	ClusterAccept(ctx context.Context, node string) error
}

func (rt *Router) clusterRecover(r *router.Request, req api.ClusterRecoverRequest) (api.ClusterRecoverResponse, error) {
	response, err := rt.Backend.ClusterRecover(r.Context(), req.DryRun)
	response.Summary = router.OrEmpty(response.Summary)
	return response, err
}

func (rt *Router) clusterRejoin(r *router.Request, req api.ClusterRejoinRequest) error {
	return rt.Backend.ClusterRejoin(r.Context(), req)
}

func (rt *Router) clusterRejoinPlan(r *router.Request, req api.ClusterRejoinRequest) (api.ClusterRejoinPlan, error) {
	return rt.Backend.ClusterRejoinPlan(r.Context(), req)
}

func (rt *Router) clusterDismissDropped(r *router.Request, _ api.None) error {
	return rt.Backend.ClusterDismissDropped(r.Context())
}

func (rt *Router) clusterClaim(r *router.Request, _ api.None) error {
	return rt.Backend.ClusterClaim(r.Context())
}

func (rt *Router) clusterBackup(w http.ResponseWriter, r *router.Request, _ api.None) error {
	return rt.Backend.ClusterBackup(r.Context(), w)
}

// clusterRestore takes the output of clusterBackup as its body.
func (rt *Router) clusterRestore(r *router.Request, req api.ClusterRestoreRequest) (api.ClusterRestoreResponse, error) {
	if err := r.RequireJSON(); err != nil {
		return api.ClusterRestoreResponse{}, err
	}
	response, err := rt.Backend.ClusterRestore(r.Context(), req, r.Body)
	response.Missing = router.OrEmpty(response.Missing)
	return response, err
}

func (rt *Router) clusterRestorePlan(r *router.Request, req api.ClusterRestoreRequest) (api.ClusterRestorePlan, error) {
	if err := r.RequireJSON(); err != nil {
		return api.ClusterRestorePlan{}, err
	}
	plan, err := rt.Backend.ClusterRestorePlan(r.Context(), req, r.Body)
	plan.Missing = router.OrEmpty(plan.Missing)
	return plan, err
}

func (rt *Router) clusterAccept(r *router.Request, req api.ClusterAcceptRequest) error {
	return rt.Backend.ClusterAccept(r.Context(), req.Node)
}
