package members

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/advertise"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
)

// ClusterInit makes this host the first member of a cluster that others can join.
func (ms *Members) ClusterInit(ctx context.Context, req api.ClusterInitRequest) (r api.ClusterInitResponse, err error) {
	if ms.cfg.Witness {
		return r, apierror.New(errdefs.ErrFailedPrecondition, "a witness joins a cluster and cannot be the first of one: "+
			"run minictl cluster init on a host that runs containers")
	}

	if err := checkSettings(req.Settings); err != nil {
		return r, err
	}

	address, err := advertise.WithListen(req.AdvertiseAddr, req.ListenAddr, "")
	if err != nil {
		return r, err
	}

	o, err := advertise.Options(address, req.DataPathAddr, req.DataPathPort)
	if err != nil {
		return r, err
	}
	if ms.cfg.Cluster.Clustered() { // Init refuses it; the cluster's pools stay as they are
		return r, ms.cfg.Membership.Init(ctx, o)
	}

	forget, err := ms.cfg.Networks.SetPools(ctx, req.AddrPools, req.AddrPoolBits)
	if err != nil {
		return r, err
	}

	o.Prepare = ms.cfg.DataPath.Apply // within Init, since to leave again would delete this host's overlay networks
	if err := ms.cfg.Membership.Init(ctx, o); err != nil {
		forget()
		ctx, cancel := undo.Detach(ctx)
		defer cancel()
		return r, errors.Join(err, ms.cfg.DataPath.Apply(ctx))
	}
	ms.cfg.Announcer.RepublishAll()

	if err := ms.initSettings(ctx, req.Settings); err != nil {
		return r, err
	}

	token, err := ms.ClusterToken(ctx, swarm.NodeRoleManager, false)
	if err != nil {
		return r, err
	}

	self := ms.cfg.Cluster.Self()
	return api.ClusterInitResponse{NodeID: string(self.ID), NodeName: self.Name, Token: token, JoinCommand: token.JoinCommand}, nil
}

// ClusterJoin makes this host a member of another host's cluster.
func (ms *Members) ClusterJoin(ctx context.Context, req api.ClusterJoinRequest) (r api.ClusterJoinResponse, err error) {
	if req.Token == "" {
		return r, apierror.Invalid("no join token given: minictl cluster token, on a manager, prints the whole command")
	}
	if req.Remote == "" {
		return r, apierror.Invalid("no member's address given: minictl cluster token, on a manager, prints the whole command")
	}

	address, err := advertise.WithListen(req.AdvertiseAddr, req.ListenAddr, advertise.AddressTo(req.Remote))
	if err != nil {
		return r, err
	}

	o, err := advertise.Options(address, req.DataPathAddr, 0)
	if err != nil {
		return r, err
	}

	if err := advertise.CheckReached(o.Advertise.Addr(), "--advertise-addr"); err != nil {
		return r, err
	}
	if err := advertise.CheckReached(o.DataPath, "--data-path-addr"); err != nil {
		return r, err
	}

	join := cluster.JoinOptions{Token: req.Token, Remote: req.Remote, Availability: string(req.Availability), InitOptions: o}
	if err := ms.cfg.Membership.Join(ctx, join); err != nil {
		return r, err
	}

	if err := ms.enterCluster(ctx); err != nil {
		return r, err
	}
	return ms.joined(ctx), nil
}

// joined describes the cluster that this host has joined.
// Nodes are counted in the store, because a new member lists long-removed ones while it replays the log.
func (ms *Members) joined(ctx context.Context) api.ClusterJoinResponse {
	nodes, err := cluster.CountNodes(ctx, ms.cfg.Replica.Store())
	if err != nil {
		nodes = len(ms.cfg.Cluster.Members())
	}
	self := ms.cfg.Cluster.Self()
	return api.ClusterJoinResponse{
		NodeID: string(self.ID), NodeName: self.Name, ClusterID: ms.cfg.Cluster.ID(), Nodes: nodes, NodeRole: api.NodeRole(self.Role),
	}
}

// enterCluster sets up the data path of a cluster that this host has just joined. If that fails, the host leaves again.
func (ms *Members) enterCluster(ctx context.Context) error {
	err := ms.cfg.DataPath.Apply(ctx)
	if err == nil {
		ms.cfg.Announcer.RepublishAll()
		return nil
	}
	ctx, cancel := undo.Detach(ctx)
	defer cancel()
	return errors.Join(err, ms.cfg.Membership.Leave(ctx, true))
}

// ClusterLeave takes this host out of its cluster.
func (ms *Members) ClusterLeave(ctx context.Context, force bool) error {
	if !ms.cfg.Cluster.Clustered() {
		return apierror.New(errdefs.ErrFailedPrecondition, "this host is in no cluster: there is nothing to leave")
	}

	if !force {
		if err := ms.checkLastHost(ctx); err != nil {
			return err
		}
		if err := ms.checkNoData(ctx, ms.cfg.Cluster.Self()); err != nil {
			return err
		}
	}

	var running []*inventory.Container
	var names []string
	for _, c := range ms.cfg.Containers.All() {
		if slices.ContainsFunc(c.Status().Endpoints, func(ep state.Endpoint) bool { return ep.OnCluster() }) {
			running = append(running, c)
			names = append(names, c.Spec().Name)
		}
	}

	if len(running) > 0 && !force {
		return apierror.New(errdefs.ErrFailedPrecondition, "containers on overlay networks run on this host: %s; "+
			"remove them, or leave with --force, which stops them", strings.Join(names, ", "))
	}
	if err := ms.cfg.Engine.StopAll(ctx, running); err != nil {
		return err
	}

	resume := ms.cfg.Ingress.StayOff()
	defer resume()
	if err := ms.cfg.Ingress.Leave(ctx); err != nil {
		return err
	}

	if err := ms.cfg.Membership.Leave(ctx, force); err != nil {
		return err
	}
	return ms.cfg.DataPath.Apply(ctx)
}
