package server

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/server/systemrouter"
)

// accessChecker applies a route's api.Access to this host's current role. It implements router.Membership.
type accessChecker struct {
	system  systemrouter.Backend
	cluster ClusterBackend
	// witnessNotice is nil unless this host is a witness, which votes but runs no containers.
	witnessNotice func() string
}

// checkRoleAndCaller refuses a route that this host's role does not serve, or that another host may not relay.
func (a accessChecker) checkRoleAndCaller(route *router.Route, r *http.Request) error {
	if a.witnessNotice != nil && !route.Access.Has(api.AllowWitness) {
		return fmt.Errorf("%s: %w", a.witnessNotice(), errdefs.ErrNotImplemented)
	}

	// A worker has only partial records of the cluster's objects. This refusal is for the user's sake: the managers enforce
	// a worker's rights themselves.
	if !route.Access.Has(api.AllowWorker) {
		if err := a.CheckManager(r.Context()); err != nil {
			return err
		}
	}

	_, isRemote := router.RemoteCaller(r)
	if isRemote && route.Access.Has(api.RequireLocal) {
		return apierror.Forbidden("this command cannot be sent from another host, because it ends the connection that it comes on: "+
			"run it on the host itself%s", route.RemoteAdvice)
	}
	return nil
}

// checkInCluster returns docker's error if the route requires a cluster, and this host is in none.
func (a accessChecker) checkInCluster(ctx context.Context, route *router.Route) error {
	if route.Access.Has(api.RequireCluster) && !a.IsMember(ctx) {
		return errdefs.ErrUnavailable.WithMessage("This node is not a swarm manager. Use \"docker swarm init\" or " +
			"\"docker swarm join\" to connect this node to swarm and try again. With minictl, that is \"minictl cluster init\", " +
			"which a single host needs too, or \"minictl cluster join\".")
	}
	return nil
}

// IsMember reports whether this host is in a cluster.
func (a accessChecker) IsMember(ctx context.Context) bool {
	return a.system.SwarmState(ctx) != string(swarm.LocalNodeStateInactive)
}

// CheckManager returns docker's refusal on a worker, followed by the names of the managers.
func (a accessChecker) CheckManager(ctx context.Context) error {
	if a.system.SwarmState(ctx) != "active/worker" {
		return nil
	}

	text := "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. " +
		"Please run this command on a manager node or promote the current node to a manager."
	if names := a.cluster.Managers(); len(names) > 0 {
		text += " Managers: " + strings.Join(names, ", ") + "."
	}
	return apierror.Unavailable("%s", text)
}
