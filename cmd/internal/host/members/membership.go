package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/encryption"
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

	if err := cmp.Or(checkSettings(req.Settings), encryption.CheckMTU(req.DataPathMTU)); err != nil {
		return r, err
	}

	o, err := advertise.Flags{
		Advertise: req.AdvertiseAddr, Listen: req.ListenAddr, DataPath: req.DataPathAddr, DataPathPort: req.DataPathPort,
	}.Options()
	if err != nil {
		return r, err
	}
	if ms.cfg.Cluster.Clustered() { // Init refuses it; the cluster's pools stay as they are
		return r, ms.cfg.Membership.Init(ctx, o)
	}

	forget, err := ms.cfg.Networks.Subnets.SetPools(ctx, req.AddrPools, req.AddrPoolBits)
	if err != nil {
		return r, err
	}

	o.Encrypt = req.Encrypt
	o.Prepare = ms.applyDataPath // within Init, since to leave again would delete this host's overlay networks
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

	if req.DataPathMTU != 0 {
		if err := ms.ClusterUpdate(ctx, api.ClusterUpdateRequest{DataPathMTU: &req.DataPathMTU}); err != nil {
			return r, err
		}
	}

	token, err := ms.ClusterToken(ctx, swarm.NodeRoleManager, false)
	if err != nil {
		return r, err
	}

	self := ms.cfg.Cluster.Self()
	notice := advertise.Notice(self)
	if req.Encrypt == nil && self.Tunnel.Encrypted {
		notice = strings.TrimSpace(fmt.Sprintf("%s\nThe cluster is encrypted, because %s is a public address. "+
			"Containers' traffic between hosts needs UDP port %d.", notice, self.DataPath, self.TunnelAddr().Port()))
	}
	return api.ClusterInitResponse{
		NodeID: string(self.ID), NodeName: self.Name, Token: token, JoinCommand: token.JoinCommand, Notice: notice,
		Warnings: ms.entryWarnings(ctx),
	}, nil
}

// ClusterJoin makes this host a member of another host's cluster.
func (ms *Members) ClusterJoin(ctx context.Context, req api.ClusterJoinRequest) (r api.ClusterJoinResponse, err error) {
	if req.Token == "" {
		return r, apierror.Invalid("no join token given: minictl cluster token, on a manager, prints the whole command")
	}
	if req.Remote == "" {
		return r, apierror.Invalid("no member's address given: minictl cluster token, on a manager, prints the whole command")
	}

	join, err := joinOptions(req)
	if err != nil {
		return r, err
	}

	if err := ms.cfg.Membership.Join(ctx, join); err != nil {
		return r, err
	}

	if err := ms.enterCluster(ctx); err != nil {
		return r, err
	}
	return ms.joined(ctx), nil
}

func joinOptions(req api.ClusterJoinRequest) (join cluster.JoinOptions, err error) {
	o, err := advertise.Flags{Advertise: req.AdvertiseAddr, Listen: req.ListenAddr, DataPath: req.DataPathAddr, Towards: req.Remote}.Options()
	if err != nil {
		return join, err
	}

	err = cmp.Or(advertise.CheckReached(o.Advertise.Addr(), "--advertise-addr"), advertise.CheckReached(o.DataPath, "--data-path-addr"),
		advertise.CheckReached(o.Bind.Addr(), "--listen-addr"))
	if err != nil {
		return join, err
	}

	if o.DialOut = req.DialOut; o.DialOut && (o.Bind.IsValid() || o.DataPathBind.IsValid()) {
		return join, apierror.Invalid("with --dial-out a host has only the addresses of its own interfaces: " +
			"leave out --advertise-addr and --data-path-addr, or --dial-out")
	}

	return cluster.JoinOptions{
		Token: req.Token, Remote: req.Remote, Availability: string(req.Availability), Guessed: req.AdvertiseAddr == "", InitOptions: o,
	}, nil
}

// joinNotice says how the others reach a host that has joined, unless that is simply at its own address.
func joinNotice(self cluster.Node) string {
	switch {
	case self.DialOut:
		return "This host only dials out: the others reach it through the connections that it opens."
	case self.Bind.IsValid():
		return fmt.Sprintf("This host advertises %s, which leads to %s.", self.Addr, self.Bind)
	}
	return advertise.Notice(self)
}

// joined describes the cluster that this host has joined.
// Nodes are counted in the store, because a new member lists long-removed ones while it replays the log.
func (ms *Members) joined(ctx context.Context) api.ClusterJoinResponse {
	nodes, err := node.Count(ctx, ms.cfg.LocalStore.Store())
	if err != nil {
		nodes = len(ms.cfg.Cluster.Members())
	}
	self := ms.cfg.Cluster.Self()
	return api.ClusterJoinResponse{
		NodeID: string(self.ID), NodeName: self.Name, ClusterID: ms.cfg.Cluster.ID(), Nodes: nodes, NodeRole: api.NodeRole(self.Role),
		Notice:    joinNotice(self),
		Warnings:  ms.entryWarnings(ctx),
		Unreached: ms.unreached(ctx),
	}
}

// enterCluster sets up the data path of a cluster that this host has just joined. If that fails, the host leaves again.
func (ms *Members) enterCluster(ctx context.Context) error {
	err := ms.cfg.Encryption.Follow(ctx)
	if errdefs.IsUnavailable(err) || errdefs.IsConflict(err) || errors.Is(err, context.DeadlineExceeded) {
		err = nil // its record follows in the background, and the others have been told its key
	}
	if err == nil {
		err = ms.applyDataPath(ctx)
	}
	if err == nil {
		ms.cfg.Announcer.RepublishAll()
		return nil
	}
	ctx, cancel := undo.Detach(ctx)
	defer cancel()
	return errors.Join(err, ms.cfg.Membership.Leave(ctx, true), ms.cfg.DataPath.Apply(ctx))
}

// ClusterLeave takes this host out of its cluster.
func (ms *Members) ClusterLeave(ctx context.Context, force bool) error {
	if !ms.cfg.Cluster.Clustered() {
		return apierror.New(errdefs.ErrFailedPrecondition, "this host is in no cluster: there is nothing to leave")
	}

	if !force {
		if err := ms.prepareLeave(ctx); err != nil {
			return err
		}
	}

	ms.cfg.SetLeaving(ctx, true)
	defer ms.cfg.SetLeaving(ctx, false)

	resumeProxy, err := ms.cfg.EndProxy(ctx)
	defer resumeProxy()
	if err != nil {
		return err
	}
	if err := ms.cfg.Lifecycle.StopAll(ctx, ms.onOverlays()); err != nil {
		return err
	}

	resume := ms.cfg.Ingress.Suspend()
	defer resume()
	if err := ms.cfg.Ingress.Leave(ctx); err != nil {
		return err
	}

	if err := ms.disown(); err != nil {
		return err
	}
	if err := ms.cfg.Membership.Leave(ctx, force); err != nil {
		return err
	}
	return ms.cfg.DataPath.Apply(ctx)
}

// prepareLeave checks a leave without force, and waits until DNS leads visitors to other hosts.
func (ms *Members) prepareLeave(ctx context.Context) error {
	check := func() error {
		if err := ms.checkLeave(ctx); err != nil {
			return err
		}
		return ms.checkNoOverlayContainers()
	}
	if err := check(); err != nil {
		return err
	}
	if isCopy := ms.errCopy() != nil; isCopy { // the records are the original's
		return nil
	}

	if err := ms.cfg.WithdrawFromDNS(ctx); err != nil {
		return fmt.Errorf("%w. To leave nevertheless, add --force", err)
	}
	return check() // again, because minutes may have passed
}

func (ms *Members) checkNoOverlayContainers() error {
	var names []string
	for _, c := range ms.cfg.Containers.All() {
		if slices.ContainsFunc(c.Status().Endpoints, func(ep state.Endpoint) bool { return ep.OnCluster() && !ep.Edge }) {
			names = append(names, c.Spec().Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return apierror.New(errdefs.ErrFailedPrecondition, "containers on overlay networks run on this host: %s; "+
		"remove them, or leave with --force, which stops them", strings.Join(names, ", "))
}

func (ms *Members) onOverlays() []*inventory.Container {
	return slices.DeleteFunc(ms.cfg.Containers.All(), func(c *inventory.Container) bool {
		return !slices.ContainsFunc(c.Status().Endpoints, func(ep state.Endpoint) bool { return ep.OnCluster() })
	})
}
