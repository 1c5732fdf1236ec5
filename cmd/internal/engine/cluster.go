package engine

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/advertise"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/cmd/internal/undo"
	"github.com/minictl/minictl/netdriver"
)

// ClusterInit opens this host to others.
func (e *Engine) ClusterInit(ctx context.Context, req api.ClusterInitRequest) (r api.ClusterInitResponse, err error) {
	if e.cfg.Witness {
		return r, apierror.New(errdefs.ErrFailedPrecondition, "a witness joins a cluster and cannot be the first of one: run minictl cluster init on a host that runs containers")
	}

	o, err := advertise.Options(req.AdvertiseAddr, req.DataPathAddr, req.DataPathPort)
	if err != nil {
		return r, err
	}
	if e.cl.Clustered() { // Init refuses it; the cluster's pools stay as they are
		return r, e.cl.Init(ctx, o)
	}

	forget, err := e.choosePools(ctx, req.AddrPools, req.AddrPoolBits)
	if err != nil {
		return r, err
	}

	if err := e.cl.Init(ctx, o); err != nil {
		forget()
		return r, err
	}
	if err := e.enterCluster(ctx); err != nil {
		forget()
		return r, err
	}

	token, err := e.ClusterToken(ctx, false)
	if err != nil {
		return r, err
	}

	self := e.cl.Self()
	return api.ClusterInitResponse{NodeID: string(self.ID), NodeName: self.Name, Token: token, JoinCommand: token.JoinCommand}, nil
}

// ClusterJoin makes this host a member of another's cluster.
func (e *Engine) ClusterJoin(ctx context.Context, req api.ClusterJoinRequest) (r api.ClusterJoinResponse, err error) {
	if req.Token == "" {
		return r, apierror.Invalid("no join token given: minictl cluster token, on a member, prints the whole command")
	}
	if req.Remote == "" {
		return r, apierror.Invalid("no member's address given: minictl cluster token, on a member, prints the whole command")
	}

	address := req.AdvertiseAddr
	if address == "" {
		address = advertise.AddressTo(req.Remote)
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
	if err := e.cl.Join(ctx, cluster.JoinOptions{Token: req.Token, Remote: req.Remote, InitOptions: o}); err != nil {
		return r, err
	}

	if err := e.enterCluster(ctx); err != nil {
		return r, err
	}
	return e.joined(ctx), nil
}

// joined says in which cluster this host is now. Whoever has just come in lists members of long ago for a moment.
func (e *Engine) joined(ctx context.Context) api.ClusterJoinResponse {
	nodes, err := cluster.CountNodes(ctx, e.cl.Store())
	if err != nil {
		nodes = len(e.cl.Members())
	}
	self := e.cl.Self()
	return api.ClusterJoinResponse{NodeID: string(self.ID), NodeName: self.Name, ClusterID: e.cl.ID(), Nodes: nodes}
}

// enterCluster makes the data path of a cluster that this host has just come into. Without one it does not stay.
func (e *Engine) enterCluster(ctx context.Context) error {
	err := e.adoptDataPath(ctx)
	if err == nil {
		e.publishAll()
		return nil
	}
	ctx, cancel := undo.Detach(ctx)
	defer cancel()
	return errors.Join(err, e.cl.Leave(ctx, true))
}

// adoptDataPath makes the overlays use the tunnel end that this host has now, and lets members' packets in.
func (e *Engine) adoptDataPath(ctx context.Context) error {
	if e.cfg.Witness {
		return nil
	}
	self := e.cl.Self()
	var d netdriver.DataPath
	if e.cl.Clustered() {
		d = netdriver.DataPath{Addr: self.DataPath, Port: self.DataPathPort, MTU: e.pathMTU()}
	}
	err := e.cfg.Overlay.SetDataPath(ctx, d)
	if err != nil { // of one network, say: the others are to work
		err = fmt.Errorf("set up the data path: %w", err)
	}
	e.tellRoutes() // Leave has forgotten them
	return errors.Join(err, e.applyMembers(ctx))
}

// applyMembers states the live members to the firewall, and every overlay's remote endpoints to its driver.
func (e *Engine) applyMembers(ctx context.Context) error {
	var port uint16
	var members []netip.Addr
	if e.cl.Clustered() {
		port = e.cl.Self().DataPathPort
		for _, m := range e.cl.Members() {
			if m.DataPath.IsValid() && !m.Witness {
				members = append(members, m.DataPath)
			}
		}
	}

	err := e.cfg.Firewall.SetMembers(ctx, port, members)
	if err != nil {
		err = fmt.Errorf("let members' packets in: %w", err)
	}

	e.netMu.Lock()
	var ids []string
	for id := range e.attached {
		ids = append(ids, id)
	}
	e.netMu.Unlock()
	return errors.Join(err, e.Applied(ctx, ids))
}

// Applied brings this host's resolver, overlays and services up to the records that other hosts have changed. It returns when
// all answer accordingly: the other host's run waits for it, and so does the end of a service's task.
func (e *Engine) Applied(ctx context.Context, networks []string) error {
	e.zones.dropNetworks(networks)
	return errors.Join(e.setPeers(ctx, networks), e.leadAll(ctx, networks), e.followIngress(ctx, networks))
}

// setPeers tells the overlays' driver who is where.
func (e *Engine) setPeers(ctx context.Context, networks []string) error {
	e.netMu.Lock()
	defer e.netMu.Unlock()
	var errs []error
	for _, id := range networks {
		if len(e.attached[id]) > 0 {
			errs = append(errs, e.cfg.Overlay.SetPeers(ctx, netdriver.NetworkID(id), e.peers(id)))
		}
	}
	return errors.Join(errs...)
}

// MembersChanged is called when a member came, went or failed; with an external store this host itself may have come in.
func (e *Engine) MembersChanged() {
	e.zones.dropAll()
	e.leases.Wake()
	wake(e.nodeWake)
	wake(e.ingress.wake)
	wake(e.pluginWake)
	ctx, cancel := context.WithTimeout(e.ctx, undo.Timeout)
	defer cancel()
	if err := e.adoptDataPath(ctx); err != nil && e.ctx.Err() == nil {
		e.log.Error("follow the members", "err", err)
	}
}

// ClusterLeave takes this host out of its cluster.
func (e *Engine) ClusterLeave(ctx context.Context, force bool) error {
	if !e.cl.Clustered() {
		return apierror.New(errdefs.ErrFailedPrecondition, "this host is in no cluster: there is nothing to leave")
	}

	if !force {
		if err := e.keepsNetworks(ctx); err != nil {
			return err
		}
	}

	var running []*box
	var names []string
	for _, b := range e.all() {
		if slices.ContainsFunc(b.statusCopy().Endpoints, func(ep state.Endpoint) bool { return ep.OnCluster() }) {
			running = append(running, b)
			names = append(names, b.specCopy().Name)
		}
	}

	if len(running) > 0 && !force {
		return apierror.New(errdefs.ErrFailedPrecondition, "containers on overlay networks run on this host: %s; remove them, or leave with --force, which stops them", strings.Join(names, ", "))
	}
	if err := e.haltAll(ctx, running); err != nil {
		return err
	}

	e.ingress.mu.Lock()
	err := e.leaveIngress(ctx)
	e.ingress.mu.Unlock()
	if err != nil {
		return err
	}

	if err := e.cl.Leave(ctx, force); err != nil {
		return err
	}
	return e.adoptDataPath(ctx)
}

// keepsNetworks refuses to lose what no other host has: the last one of a cluster takes its networks with it, as docker's
// last manager does. An external store keeps them.
func (e *Engine) keepsNetworks(ctx context.Context) error {
	if len(e.cl.Members()) > 1 || e.cl.ExternalStore() != "" {
		return nil
	}

	networks, _, err := e.networks.Global(ctx, false)
	networks = slices.DeleteFunc(networks, func(n *catalog.Network) bool { return n.Ingress }) // made again when it is needed
	if err != nil || len(networks) == 0 {
		return err
	}

	var names []string
	for _, n := range networks {
		names = append(names, n.Name)
	}

	slices.Sort(names)
	list := strings.Join(names, " ")
	return apierror.New(errdefs.ErrFailedPrecondition, "this host is the last one of its cluster, whose global networks (%s) would be lost: run `minictl network rm %s` first, or leave with --force, which removes them and stops the containers on them", list, list)
}

// haltsAtOnce bounds how many containers haltAll ends side by side.
const haltsAtOnce = 32

// haltAll ends containers side by side, as each may take all of its stop timeout. One that cannot be ended keeps none of the
// others.
func (e *Engine) haltAll(ctx context.Context, boxes []*box) error {
	errs := make([]error, len(boxes))
	var g errgroup.Group
	g.SetLimit(haltsAtOnce)
	for i, b := range boxes {
		g.Go(func() error {
			errs[i] = e.halt(ctx, b, "", nil)
			return nil
		})
	}
	_ = g.Wait() // the first error is not all
	return errors.Join(errs...)
}

// ClusterToken is what the next host needs.
func (e *Engine) ClusterToken(ctx context.Context, rotate bool) (t api.ClusterToken, err error) {
	if !e.cl.Clustered() {
		return t, apierror.New(errdefs.ErrFailedPrecondition, "this host is a cluster of its own that no other can join yet: minictl cluster init opens it")
	}

	t.Token, t.Expires, err = e.cl.Token(ctx, rotate)
	if errdefs.IsUnavailable(err) {
		return t, e.undecided("get join token", err)
	}
	if err != nil {
		return t, err
	}

	addr := e.cl.Self().Addr
	remote := addr.Addr().String()
	if addr.Port() != cluster.ControlPort {
		remote = addr.String()
	}

	t.JoinCommand = "minictl cluster join --token " + t.Token + " " + remote
	return t, nil
}

func pickMember(all []cluster.Member, ref string) (cluster.Member, error) {
	var found []cluster.Member
	for _, m := range all {
		if string(m.ID) == ref || m.Name == ref {
			return m, nil
		}
		if ref != "" && strings.HasPrefix(string(m.ID), ref) {
			found = append(found, m)
		}
	}

	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return cluster.Member{}, apierror.NotFound("node %s not found", ref)
	}
	return cluster.Member{}, apierror.Invalid("node %s is ambiguous (%d matches found)", ref, len(found))
}

func (e *Engine) nodeName(id string) string { return cluster.NameOf(e.cl.Members(), id) }

// wake makes a loop look, if it does not do so anyway.
func wake(loop chan<- struct{}) {
	select {
	case loop <- struct{}{}:
	default: // it is awake
	}
}
