package networks

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/remote"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Attachments creates and removes this host's endpoints through their drivers, and tracks which networks they use.
type Attachments struct {
	log         *slog.Logger
	gatewayName string // the name of the gateway bridge
	background  *background.Group
	catalog     *catalog.Catalog
	containers  *inventory.Inventory
	cluster     Cluster
	records     Records
	store       store.Store // without the empty moment of a rejoin
	tunnel      Tunnel
	overlay     Overlay // nil on a witness
	metadata    MetadataRules
	setSysctl   func(path, key, value string) error

	drivers  *Drivers
	pending  *pendingDeletes
	restored *atomic.Bool // false while the daemon starts

	// mu guards the maps, and serialises the changes that built-in drivers make in the kernel. Local shares it.
	mu       *sync.Mutex
	attached map[string]map[string]bool // network ID -> IDs of this host's endpoints in the kernel
	peered   map[string]bool            // by network ID: the driver has received the initial peers
	removing map[string]bool            // by network ID: a removal is in progress, so joins are refused
}

// Join creates or repairs an endpoint through the network's driver. For a new endpoint, Join adds the endpoint's
// removal to u. For an endpoint that is already in use, u must be nil.
func (as *Attachments) Join(
	ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox, u *undo.Steps,
) error {
	return as.join(ctx, n, ep, sb, u, false)
}

// Rejoin repairs an endpoint that has not changed since its last Join. It recreates only the missing kernel objects.
func (as *Attachments) Rejoin(ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox) error {
	return as.join(ctx, n, ep, sb, nil, true)
}

func (as *Attachments) join(
	ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox, u *undo.Steps, unchanged bool,
) error {
	if err := as.attach(n, ep.ID); err != nil {
		return err
	}
	if u != nil {
		u.Add(func(ctx context.Context) { as.Leave(ctx, n, *ep) })
	}

	// A failed repair may leave the endpoint working, so its access is set in any case.
	err := as.plugIn(ctx, n, ep, sb, u, unchanged)
	if accessErr := as.setMetadataAccess(ctx, n, ep, sb.ID); err == nil {
		err = accessErr
	}
	return err
}

// plugIn creates or repairs an endpoint's interface, routes and settings.
func (as *Attachments) plugIn(
	ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox, u *undo.Steps, unchanged bool,
) error {
	if ep.Hidden() {
		return as.joinHidden(ctx, n, ep, sb, unchanged)
	}

	var err error
	switch d := as.drivers.plugin(n); {
	case d != nil:
		err = as.pluginJoin(ctx, d, n, ep, sb, u != nil)
	case n.CNI():
		err = as.cniJoin(ctx, n, ep, sb)
	default:
		e := ep.ForDriver()
		e.Unchanged = unchanged
		e.Group = as.stackOf(sb.ID)
		err = as.builtinJoin(ctx, n, e, sb, u != nil)
	}
	if err != nil {
		return err
	}
	if err := routeReplies(ep, sb, u == nil && !unchanged); err != nil {
		return err
	}
	return as.setSysctls(*ep, sb)
}

// routeReplies makes replies from published ports leave through the endpoint that publishes them, in each address
// family where that endpoint lacks the default route. If the endpoint has changed, a reply route that is no longer
// needed is removed.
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

// attach registers an endpoint. It fails if the network is being removed, or is a local network that no longer exists.
func (as *Attachments) attach(n *catalog.Network, id string) error {
	as.mu.Lock()
	defer as.mu.Unlock()
	isRemoved := !n.Global() && as.catalog.LocalByID(n.ID) == nil
	if isRemoved || as.isRemoving(n.ID) {
		return apierror.NotFound("network %s not found", n.Name)
	}
	as.register(n.ID, id)
	return nil
}

// register records that an endpoint is on a network. as.mu must be held.
func (as *Attachments) register(networkID, endpointID string) {
	if as.attached[networkID] == nil {
		as.attached[networkID] = map[string]bool{}
	}
	as.attached[networkID][endpointID] = true
}

// detach unregisters an endpoint, and reports whether it was the last endpoint of a lazy network. The caller must then
// remove the network from the kernel. as.mu must be held.
func (as *Attachments) detach(n *catalog.Network, id string) (last bool) {
	delete(as.attached[n.ID], id)
	if last = as.lazy(n) && len(as.attached[n.ID]) == 0; last {
		delete(as.attached, n.ID)
		delete(as.peered, n.ID)
	}
	return last
}

// hasEndpoints reports whether a network has registered endpoints. as.mu must be held.
func (as *Attachments) hasEndpoints(networkID string) bool { return len(as.attached[networkID]) > 0 }

// setRemoving records that a network is being removed, so that joins are refused. as.mu must be held.
func (as *Attachments) setRemoving(networkID string) { as.removing[networkID] = true }

// isRemoving reports whether setRemoving is in effect. as.mu must be held.
func (as *Attachments) isRemoving(networkID string) bool { return as.removing[networkID] }

// clearRemoving undoes setRemoving. as.mu must be held.
func (as *Attachments) clearRemoving(networkID string) { delete(as.removing, networkID) }

// builtinJoin creates an endpoint through a built-in driver. unused means that the endpoint is new. It holds as.mu,
// because the first endpoint of a lazy network creates the network's link, and the last endpoint removes that link.
func (as *Attachments) builtinJoin(
	ctx context.Context, n *catalog.Network, e netdriver.Endpoint, sb netdriver.Sandbox, unused bool,
) error {
	as.mu.Lock()
	defer as.mu.Unlock()

	d := as.drivers.builtin[n.Driver]
	a, _ := parseAdvertising(n.Options) // invalid values in a stored record are ignored
	e.Quiet = a.asked
	if n.Driver == netdriver.TypeOverlay && !as.peered[n.ID] { // SetPeers passes on all later changes
		if err := as.setIsolation(ctx, n.ID, n); err != nil {
			return err
		}
	}

	// A driver that is interrupted removes the endpoint, even a working one that it was only to check, and a daemon that is
	// stopping would not bring it back. So a join that has begun runs to its end; it waits only for the kernel.
	if err := ctx.Err(); err != nil {
		return err
	}
	if _, err := d.Join(context.WithoutCancel(ctx), n.ForDriver(), e, sb); err != nil {
		return err
	}

	if a.asked && unused {
		as.advertise(a, e, sb)
	}
	if ps, ok := d.(netdriver.PeerSetter); ok && !as.peered[n.ID] {
		err := ps.SetPeers(ctx, netdriver.NetworkID(n.ID), as.peers(n.ID))
		as.peered[n.ID] = err == nil
		return err
	}
	return nil
}

// cniJoin creates an endpoint through CNI plugins, and copies their result into ep. It runs without as.mu.
func (as *Attachments) cniJoin(
	ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox,
) error {
	d := as.drivers.builtin[n.Driver]
	at, err := d.Join(ctx, n.ForDriver(), ep.ForDriver(), sb)
	if err != nil || at.Decided == nil || !adoptResult(ep, *at.Decided) {
		return err
	}
	_, err = d.Join(ctx, n.ForDriver(), ep.ForDriver(), sb) // again, now that the gateway is known
	return err
}

// pluginJoin creates an endpoint through a libnetwork plugin, and copies the result into ep. unused means that the
// endpoint is new. It runs without as.mu.
func (as *Attachments) pluginJoin(
	ctx context.Context, d *remote.Driver, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox, unused bool,
) error {
	if !as.restored.Load() {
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
	if unused || as.restored.Load() { // while the daemon starts, an existing endpoint keeps its stored value
		ep.PortsUnconfirmed = len(ep.Ports) > 0 && !d.Forwards(ctx, netdriver.NetworkID(n.ID), netdriver.EndpointID(ep.ID))
	}
	return nil
}

// adoptResult copies the addresses, routes and DNS settings that a plugin chose into the endpoint, and reports whether
// a gateway changed.
func adoptResult(ep *state.Endpoint, d netdriver.Decided) (changed bool) {
	changed = ep.Gateway != d.Gateway || ep.Gateway6 != d.Gateway6
	ep.Address, ep.Address6, ep.MAC = d.Address, d.Address6, d.MAC.String()
	ep.Gateway, ep.Gateway6, ep.NoGateway = d.Gateway, d.Gateway6, d.NoGateway
	ep.Routes, ep.DNS = slices.Clone(d.Routes), ep.DNS.Or(d.DNS)
	return changed
}

// Leave removes an endpoint from the kernel. After the last endpoint of a lazy network, it removes the network's kernel
// objects too.
func (as *Attachments) Leave(ctx context.Context, n *catalog.Network, ep state.Endpoint) {
	// This comes last, so that a container on a plugin's network is refused until its interface is gone.
	defer as.removeMetadataAccess(ctx, ep.ID)

	d := as.drivers.Driver(n)
	if n.CNI() || as.drivers.plugin(n) != nil {
		as.pluginLeave(ctx, d, n, ep)
		return
	}

	if ep.Hidden() {
		as.leaveHidden(ep)
	}

	as.mu.Lock()
	defer as.mu.Unlock()
	if err := d.Leave(ctx, n.ForDriver(), ep.ForDriver()); err != nil {
		as.log.Error("leave network", "network", n.Name, "endpoint", ep.ID, "err", err)
	}
	if !as.detach(n, ep.ID) {
		return
	}
	if err := d.Remove(ctx, n.ForDriver()); err != nil {
		as.log.Error("remove network's kernel objects", "network", n.Name, "err", err)
	}
}

// pluginLeave deletes an endpoint through a CNI or libnetwork plugin, or queues the delete for a retry. It calls the
// plugin without as.mu.
func (as *Attachments) pluginLeave(ctx context.Context, d netdriver.Driver, n *catalog.Network, ep state.Endpoint) {
	err := errStarting
	if as.restored.Load() || n.CNI() { // a CNI delete cannot wait: it needs the sandbox, which is removed next
		err = d.Leave(ctx, n.ForDriver(), ep.ForDriver())
	}
	if err != nil {
		as.pending.add(pendingDelete{
			Plugin:      n.Driver,
			Network:     n.ID,
			NetworkName: n.Name,
			Global:      n.Global(),
			Endpoint:    ep.ID,
			Names:       ep.Names,
		}, err)
	}
	as.mu.Lock()
	last := as.detach(n, ep.ID)
	as.mu.Unlock()
	if err == nil && last {
		as.pluginRemove(ctx, d, n)
	}
}

// finishPluginLeave unregisters an endpoint that a plugin has deleted on a retry. If it was the last endpoint of a
// lazy network, the plugin deletes the network too.
func (as *Attachments) finishPluginLeave(ctx context.Context, d netdriver.Driver, n *catalog.Network, id string) {
	as.mu.Lock()
	last := as.detach(n, id)
	as.mu.Unlock()
	if last {
		as.pluginRemove(ctx, d, n)
	}
}

// pluginRemove has a plugin delete a global network that has no endpoints left on this host.
func (as *Attachments) pluginRemove(ctx context.Context, d netdriver.Driver, n *catalog.Network) {
	err := d.Remove(ctx, n.ForDriver())
	if err != nil && !errdefs.IsFailedPrecondition(err) { // a failed precondition means that the network has an endpoint again
		as.pending.add(pendingDelete{Plugin: n.Driver, Network: n.ID, NetworkName: n.Name, Global: n.Global()}, err)
	}
}

// lazy reports whether a network has kernel objects on this host only while it has endpoints here.
func (as *Attachments) lazy(n *catalog.Network) bool {
	return n.Global() || n.Name == as.gatewayName
}
