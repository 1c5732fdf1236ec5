package networks

import (
	"context"
	"errors"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/remote"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Join has the network's driver create an endpoint in the kernel, or repair it. u is nil for an endpoint that is
// in use, and removes any other.
func (ns *Networks) Join(ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox, u *undo.Steps) error {
	return ns.join(ctx, n, ep, sb, u, false)
}

// Rejoin is Join for an endpoint that has not changed since its last one. Only what is missing is made again.
func (ns *Networks) Rejoin(ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox) error {
	return ns.join(ctx, n, ep, sb, nil, true)
}

func (ns *Networks) join(ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox, u *undo.Steps, unchanged bool) error {
	if err := ns.attach(n, ep.ID); err != nil {
		return err
	}
	if u != nil {
		u.Add(func(ctx context.Context) { ns.Leave(ctx, n, *ep) })
	}

	var err error
	switch d := ns.plugin(n); {
	case d != nil:
		err = ns.pluginJoin(ctx, d, n, ep, sb, u != nil)
	case n.CNI():
		err = ns.cniJoin(ctx, n, ep, sb)
	default:
		e := ep.ForDriver()
		e.Unchanged = unchanged
		err = ns.builtinJoin(ctx, n, e, sb, u != nil)
	}
	if err != nil {
		return err
	}
	if err := routeReplies(ep, sb, u == nil && !unchanged); err != nil {
		return err
	}
	return ns.setSysctls(*ep, sb)
}

// routeReplies gives an endpoint a route for replies while it has a family's ports without its default route. Only one that
// has changed may have such a route to lose.
func routeReplies(ep *state.Endpoint, sb netdriver.Sandbox, changed bool) (err error) {
	for v6, isDefault := range map[bool]bool{false: ep.Default, true: ep.Default6} {
		own, gateway := ep.Family(v6)
		replies := sandbox.Replies{Interface: ep.Interface, From: own.Addr(), Via: gateway, Ports: ep.Ports}
		switch {
		case !own.IsValid() || !gateway.IsValid():
		case ep.Publishes(v6) && !isDefault:
			err = errors.Join(err, replies.Route(sb))
		case changed:
			err = errors.Join(err, replies.Unroute(sb))
		}
	}
	return err
}

// attach registers an endpoint, which keeps its network from being removed.
func (ns *Networks) attach(n *catalog.Network, id string) error {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if ns.removing[n.ID] || n.CNI() && ns.cfg.Catalog.LocalByID(n.ID) == nil {
		return apierror.NotFound("network %s not found", n.Name)
	}
	ns.register(n.ID, id)
	return nil
}

// register adds to ns.attached. ns.mu must be held.
func (ns *Networks) register(networkID, endpointID string) {
	if ns.attached[networkID] == nil {
		ns.attached[networkID] = map[string]bool{}
	}
	ns.attached[networkID][endpointID] = true
}

// detach unregisters an endpoint, and reports whether the network's kernel objects must go with it. ns.mu must be held.
func (ns *Networks) detach(n *catalog.Network, id string) (last bool) {
	delete(ns.attached[n.ID], id)
	if last = ns.lazy(n) && len(ns.attached[n.ID]) == 0; last {
		delete(ns.attached, n.ID)
		delete(ns.peered, n.ID)
	}
	return last
}

// builtinJoin has a built-in driver create the endpoint.
// It holds the lock, because a lazy network's link comes with the first endpoint and goes with the last.
func (ns *Networks) builtinJoin(ctx context.Context, n *catalog.Network, e netdriver.Endpoint, sb netdriver.Sandbox, unused bool) error {
	ns.mu.Lock()
	defer ns.mu.Unlock()

	d := ns.drivers[n.Driver]
	a, _ := parseAdvertising(n.Options) // earlier releases stored bad values, which stay without effect
	e.Quiet = a.asked
	if _, err := d.Join(ctx, n.ForDriver(), e, sb); err != nil {
		return err
	}
	if a.asked && unused {
		ns.advertise(a, e, sb)
	}
	if ps, ok := d.(netdriver.PeerSetter); ok && !ns.peered[n.ID] {
		err := ps.SetPeers(ctx, netdriver.NetworkID(n.ID), ns.peers(n.ID))
		ns.peered[n.ID] = err == nil
		return err
	}
	return nil
}

// cniJoin has CNI plugins create the endpoint, and adopts their result. The lock is not held.
func (ns *Networks) cniJoin(ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox) error {
	d := ns.drivers[n.Driver]
	at, err := d.Join(ctx, n.ForDriver(), ep.ForDriver(), sb)
	if err != nil || at.Decided == nil || !adoptResult(ep, *at.Decided) {
		return err
	}
	_, err = d.Join(ctx, n.ForDriver(), ep.ForDriver(), sb) // again, now that the gateway is known
	return err
}

// pluginJoin has a libnetwork plugin create the endpoint, and adopts its result. The lock is not held.
func (ns *Networks) pluginJoin(
	ctx context.Context, d *remote.Driver, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox, unused bool,
) error {
	if !ns.restored.Load() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, pluginAtStart)
		defer cancel()
	}
	at, err := d.Join(ctx, n.ForDriver(), ep.ForDriver(), sb)
	if err != nil {
		return err
	}
	if at.Decided != nil {
		ep.Interface = at.Interface
		adoptResult(ep, *at.Decided)
	}
	if unused || ns.restored.Load() { // a restored endpoint keeps the earlier answer
		ep.PortsUnconfirmed = len(ep.Ports) > 0 && !d.Forwards(ctx, netdriver.NetworkID(n.ID), netdriver.EndpointID(ep.ID))
	}
	return nil
}

// adoptResult copies what a plugin chose into the endpoint, and reports whether a gateway changed.
func adoptResult(ep *state.Endpoint, d netdriver.Decided) (changed bool) {
	changed = ep.Gateway != d.Gateway || ep.Gateway6 != d.Gateway6
	ep.Address, ep.Address6, ep.MAC = d.Address, d.Address6, d.MAC.String()
	ep.Gateway, ep.Gateway6, ep.NoGateway = d.Gateway, d.Gateway6, d.NoGateway
	ep.Routes, ep.DNS = slices.Clone(d.Routes), ep.DNS.Or(d.DNS)
	return changed
}

// Leave removes an endpoint from the kernel, and a lazy network with its last endpoint on this host.
func (ns *Networks) Leave(ctx context.Context, n *catalog.Network, ep state.Endpoint) {
	d := ns.Driver(n)
	if n.CNI() || ns.plugin(n) != nil {
		ns.pluginLeave(ctx, d, n, ep)
		return
	}

	ns.mu.Lock()
	defer ns.mu.Unlock()
	if err := d.Leave(ctx, n.ForDriver(), ep.ForDriver()); err != nil {
		ns.cfg.Log.Error("leave network", "network", n.Name, "endpoint", ep.ID, "err", err)
	}
	if !ns.detach(n, ep.ID) {
		return
	}
	if err := d.Remove(ctx, n.ForDriver()); err != nil {
		ns.cfg.Log.Error("remove network's kernel objects", "network", n.Name, "err", err)
	}
}

// pluginLeave has a plugin of either kind delete an endpoint, now or once it answers again. The lock is not held.
func (ns *Networks) pluginLeave(ctx context.Context, d netdriver.Driver, n *catalog.Network, ep state.Endpoint) {
	err := errStarting
	if ns.restored.Load() || n.CNI() { // CNI plugins need the sandbox, which is about to go
		err = d.Leave(ctx, n.ForDriver(), ep.ForDriver())
	}
	if err != nil {
		ns.deleteLater(pendingDelete{
			Plugin:      n.Driver,
			Network:     n.ID,
			NetworkName: n.Name,
			Global:      n.Global(),
			Endpoint:    ep.ID,
			Names:       ep.Names,
		}, err)
	}
	ns.mu.Lock()
	last := ns.detach(n, ep.ID)
	ns.mu.Unlock()
	if err == nil && last {
		ns.pluginRemove(ctx, d, n)
	}
}

// pluginRemove has a plugin delete a global network that has no endpoints left on this host.
func (ns *Networks) pluginRemove(ctx context.Context, d netdriver.Driver, n *catalog.Network) {
	err := d.Remove(ctx, n.ForDriver())
	if err != nil && !errdefs.IsFailedPrecondition(err) { // a failed precondition means that the network has an endpoint again
		ns.deleteLater(pendingDelete{Plugin: n.Driver, Network: n.ID, NetworkName: n.Name, Global: n.Global()}, err)
	}
}

// lazy reports whether a network has kernel objects on this host only while it has endpoints here.
func (ns *Networks) lazy(n *catalog.Network) bool {
	return n.Global() || n.Name == ns.cfg.Defaults.GatewayBridge
}
