package members

import (
	"context"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// ClusterToken returns a role's join token, and the command that uses it.
func (ms *Members) ClusterToken(ctx context.Context, role swarm.NodeRole, rotate bool) (t api.ClusterToken, err error) {
	if !ms.cfg.Cluster.Clustered() {
		return t, apierror.New(errdefs.ErrFailedPrecondition, "this host is a cluster of its own that no other can join yet: "+
			"minictl cluster init opens it")
	}

	t.Token, t.Expires, err = ms.cfg.Trust.Token(ctx, cluster.Role(role), rotate)
	if errdefs.IsUnavailable(err) {
		return t, ms.cfg.Quorum.Explain("get join token", err)
	}
	if err != nil {
		return t, err
	}

	addr := ms.cfg.Cluster.Self().Addr
	remote := addr.Addr().String()
	if addr.Port() != cluster.ControlPort {
		remote = addr.String()
	}

	t.Role, t.JoinCommand = role, "minictl cluster join --token "+t.Token+" "+remote
	return t, nil
}

// JoinTokens returns both roles' tokens. With an external store, managers join by its credentials and have none.
func (ms *Members) JoinTokens(ctx context.Context) (swarm.JoinTokens, error) {
	worker, err := ms.ClusterToken(ctx, swarm.NodeRoleWorker, false)
	if err != nil || ms.cfg.Cluster.ExternalStore() != "" {
		return swarm.JoinTokens{Worker: worker.Token}, err
	}

	manager, err := ms.ClusterToken(ctx, swarm.NodeRoleManager, false)
	return swarm.JoinTokens{Worker: worker.Token, Manager: manager.Token}, err
}
