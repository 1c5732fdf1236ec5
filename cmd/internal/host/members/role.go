package members

import (
	"context"
	"errors"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/component/roles"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/quorum/summary"
)

// ClusterRole promotes or demotes a node. Repeating it asks the node again for its confirmation.
func (ms *Members) ClusterRole(ctx context.Context, req api.ClusterRoleRequest) (api.ClusterRoleResponse, error) {
	m, err := ms.Member(req.Node)
	if err != nil {
		return api.ClusterRoleResponse{}, err
	}

	if err := ms.checkDemotion(ctx, m, req.Role); err != nil {
		return api.ClusterRoleResponse{}, err
	}

	r := api.ClusterRoleResponse{NodeID: string(m.ID), NodeName: m.Name, Was: roleOf(m)}
	if r.Confirmed, err = ms.cfg.Roles.Set(ctx, m.ID, cluster.Role(req.Role)); err != nil {
		return r, ms.explainRole(m.Name, err)
	}
	return r, ms.cfg.Quorum.Synced(ctx)
}

// checkDemotion refuses to demote the last host that answers for routes, if it would stop as a worker.
func (ms *Members) checkDemotion(ctx context.Context, m cluster.Member, role swarm.NodeRole) error {
	if role != swarm.NodeRoleWorker || ms.cfg.Roles.Check(m.ID, cluster.Role(role)) != nil {
		return nil // Roles.Set reports that error
	}
	now, err := ms.NodeInspect(ctx, string(m.ID))
	if err != nil {
		return err
	}
	spec := now.Spec
	spec.Role = role
	return ms.checkProxyRemains(ctx, now, spec)
}

// explainRole words the failure to change a node's role.
func (ms *Members) explainRole(name string, err error) error {
	switch {
	case errdefs.IsUnavailable(err):
		return ms.cfg.Quorum.Explain("change the role of "+name, err)
	case errors.Is(err, roles.ErrLastManager): // in docker's form
		return apierror.Invalid("rpc error: code = FailedPrecondition desc = %s", apierror.Sentence(err))
	}
	return err
}

// roleOf returns a member's role. A standalone host has none recorded, and is a manager.
func roleOf(m cluster.Member) api.NodeRole {
	if m.IsWorker() {
		return api.RoleWorker
	}
	return api.RoleManager
}

// Managers names the hosts that take commands for the cluster, the live ones first.
func (ms *Members) Managers() []string {
	var up, down []cluster.Member
	for _, m := range summary.Managers(ms.cfg.Cluster.Members()) {
		if m.Alive() {
			up = append(up, m)
		} else {
			down = append(down, m)
		}
	}
	return summary.Names(slices.Concat(up, down))
}
