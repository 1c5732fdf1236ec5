// Package clusterrouter serves the API routes for minictl cluster: membership, settings, recovery and status. Docker's
// equivalents, in swarmrouter, cover only a part of them.
package clusterrouter

import (
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend Backend
	Remote  RemoteBackend
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	return []router.Route{
		router.Handle(endpoint.ClusterInit, rt.clusterInit),
		router.Handle(endpoint.ClusterJoin, rt.clusterJoin),
		router.HandleNoResult(endpoint.ClusterLeave, rt.clusterLeave).WithLeaveAdvice(),
		router.Handle(endpoint.ClusterToken, rt.clusterToken),
		router.Handle(endpoint.ClusterRotateToken, rt.clusterToken),
		router.Handle(endpoint.ClusterRole, rt.clusterRole),
		router.Handle(endpoint.ClusterAdvertise, rt.clusterAdvertise),
		router.Handle(endpoint.ClusterFind, rt.clusterFind),
		router.HandleNoResult(endpoint.ClusterRotateCA, rt.clusterRotateCA),
		router.Handle(endpoint.ClusterRotation, rt.clusterRotation),
		router.HandleNoResult(endpoint.ClusterUpdate, rt.clusterUpdate),
		router.Handle(endpoint.ClusterUpdateProgress, rt.clusterUpdateProgress),
		router.HandleStream(endpoint.ClusterDial, rt.clusterDial),

		router.Handle(endpoint.ClusterRecover, rt.clusterRecover),
		router.HandleNoResult(endpoint.ClusterRejoin, rt.clusterRejoin),
		router.Handle(endpoint.ClusterRejoinPlan, rt.clusterRejoinPlan),
		router.HandleNoResult(endpoint.ClusterDismissDropped, rt.clusterDismissDropped),
		router.HandleNoResult(endpoint.ClusterClaim, rt.clusterClaim),
		router.HandleStream(endpoint.ClusterBackup, rt.clusterBackup),
		router.Handle(endpoint.ClusterRestore, rt.clusterRestore),
		router.Handle(endpoint.ClusterRestorePlan, rt.clusterRestorePlan),
		router.HandleNoResult(endpoint.ClusterAccept, rt.clusterAccept),
	}
}

// Backend is what the cluster routes need.
type Backend interface {
	MembershipBackend
	RecoveryBackend
	StatusBackend
}
