package members

import (
	"context"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// ClusterToken returns a role's join token, and the command that uses it.
func (ms *Members) ClusterToken(ctx context.Context, role swarm.NodeRole, rotate bool) (t api.ClusterToken, err error) {
	if err := ms.errCopy(); err != nil {
		return t, err
	}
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

	addr := entrance(ms.cfg.Cluster.Self(), ms.cfg.Cluster.Members()).Addr
	remote := addr.Addr().String()
	if addr.Port() != cluster.ControlPort {
		remote = addr.String()
	}

	t.Role, t.JoinCommand = role, "minictl cluster join --token "+t.Token+" "+remote
	return t, nil
}

// entrance returns the manager that a new host should dial: this one, unless it only dials out and another can stand in.
func entrance(self cluster.Node, members []cluster.Member) cluster.Node {
	if i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Alive() && m.Relays() }); self.DialOut && i >= 0 {
		return members[i].Node
	}
	return self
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
