package engine

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/cmd/internal/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/remote"
)

// driverJoin makes the endpoint in the kernel, by minictl's own driver or by another program.
func (e *Engine) driverJoin(ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox, u *undo.Steps) error {
	if err := e.attach(n, ep.ID); err != nil {
		return err
	}
	if u != nil {
		u.Add(func(ctx context.Context) { e.driverLeave(ctx, n, *ep) })
	}

	var err error
	switch d := e.plugin(n); {
	case d != nil:
		err = e.pluginJoin(ctx, d, n, ep, sb)
	case n.CNI():
		err = e.cniJoin(ctx, n, ep, sb)
	default:
		err = e.ownJoin(ctx, n, ep, sb)
	}
	if err != nil {
		return err
	}
	return e.setSysctls(*ep, sb)
}

// attach notes an endpoint, so that its network stays while the endpoint is made, and as long as it is there.
func (e *Engine) attach(n *catalog.Network, id string) error {
	e.netMu.Lock()
	defer e.netMu.Unlock()
	if e.leaving[n.ID] || n.CNI() && e.networks.LocalByID(n.ID) == nil {
		return apierror.NotFound("network %s not found", n.Name)
	}
	if e.attached[n.ID] == nil {
		e.attached[n.ID] = map[string]bool{}
	}
	e.attached[n.ID][id] = true
	return nil
}

// detach ends that. It reports whether the network's kernel objects have to go with this endpoint, the last one here. e.netMu must
// be held.
func (e *Engine) detach(n *catalog.Network, id string) (last bool) {
	delete(e.attached[n.ID], id)
	if last = e.lazy(n) && len(e.attached[n.ID]) == 0; last {
		delete(e.attached, n.ID)
	}
	return last
}

// ownJoin has one of minictl's own drivers make the endpoint. A lazy network's link comes with its first endpoint here and goes
// with its last, so one endpoint is made at a time.
func (e *Engine) ownJoin(ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox) error {
	e.netMu.Lock()
	defer e.netMu.Unlock()
	d := e.drivers[n.Driver]
	if _, err := d.Join(ctx, n.ForDriver(), ep.ForDriver(), sb); err != nil {
		return err
	}
	if ps, ok := d.(netdriver.PeerSetter); ok {
		return ps.SetPeers(ctx, netdriver.NetworkID(n.ID), e.peers(n.ID))
	}
	return nil
}

// cniJoin has CNI plugins make the endpoint, and takes over what they decide. No other network waits for them.
func (e *Engine) cniJoin(ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox) error {
	d := e.drivers[n.Driver]
	at, err := d.Join(ctx, n.ForDriver(), ep.ForDriver(), sb)
	if err != nil || at.Decided == nil || !decide(ep, *at.Decided) {
		return err
	}
	_, err = d.Join(ctx, n.ForDriver(), ep.ForDriver(), sb) // now that it is known where the endpoint leads
	return err
}

// pluginJoin has a libnetwork plugin make the endpoint, and takes over what it decides. No other network waits for it; nor does
// the start of the daemon, for long.
func (e *Engine) pluginJoin(ctx context.Context, d *remote.Driver, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox) error {
	if !e.isRestored() {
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
		decide(ep, *at.Decided)
	}
	return nil
}

// decide takes over what a driver has decided, and reports whether the endpoint leads outside in another way than was known.
func decide(ep *state.Endpoint, d netdriver.Decided) (news bool) {
	news = ep.Gateway != d.Gateway || ep.Gateway6 != d.Gateway6
	ep.Address, ep.Address6, ep.MAC = d.Address, d.Address6, d.MAC.String()
	ep.Gateway, ep.Gateway6, ep.NoGateway = d.Gateway, d.Gateway6, d.NoGateway
	ep.Routes, ep.DNS = slices.Clone(d.Routes), orDNS(ep.DNS, d.DNS)
	return news
}

// setSysctls sets what the user asked for the endpoint's interface.
func (e *Engine) setSysctls(ep state.Endpoint, sb netdriver.Sandbox) error {
	if ep.Sysctls == "" {
		return nil
	}

	keys, values, err := endpointSysctls(ep.Sysctls)
	if err != nil {
		return err
	}

	for i, key := range keys {
		path := strings.ReplaceAll(key, ".", "/")
		path = strings.Replace(path, "/IFNAME/", "/"+ep.Interface+"/", 1)
		err := e.cfg.Sandboxes.SetSysctl(sb.Path, path, values[i])
		if errdefs.IsNotFound(err) {
			return apierror.Invalid("invalid %s %q: the kernel has no such setting", optionSysctls, key)
		}
		if err != nil {
			return fmt.Errorf("set %s=%s on %s: %w", key, values[i], ep.Interface, err)
		}
	}
	return nil
}

// driverLeave removes the endpoint from the kernel, and a lazy network with its last endpoint here.
func (e *Engine) driverLeave(ctx context.Context, n *catalog.Network, ep state.Endpoint) {
	if d := e.plugin(n); d != nil {
		e.pluginLeave(ctx, d, n, ep)
		return
	}
	d := e.drivers[n.Driver]
	if n.CNI() { // no other network waits for the plugins; their driver tries again what they could not do
		e.leave(ctx, d, n, ep)
		e.netMu.Lock()
		defer e.netMu.Unlock()
		e.detach(n, ep.ID)
		return
	}

	e.netMu.Lock()
	defer e.netMu.Unlock()
	e.leave(ctx, d, n, ep)
	if !e.detach(n, ep.ID) {
		return
	}
	if err := d.Remove(ctx, n.ForDriver()); err != nil {
		e.log.Error("remove network's kernel objects", "network", n.Name, "err", err)
	}
}

func (e *Engine) leave(ctx context.Context, d netdriver.Driver, n *catalog.Network, ep state.Endpoint) {
	if err := d.Leave(ctx, n.ForDriver(), ep.ForDriver()); err != nil {
		e.log.Error("leave network", "network", n.Name, "endpoint", ep.ID, "err", err)
	}
}

// pluginLeave has a plugin forget an endpoint. A plugin that does not answer is told later.
func (e *Engine) pluginLeave(ctx context.Context, d *remote.Driver, n *catalog.Network, ep state.Endpoint) {
	err := errNotYet
	if e.isRestored() {
		err = d.Leave(ctx, n.ForDriver(), ep.ForDriver())
	}
	if err != nil {
		e.deleteLater(pendingDelete{Plugin: n.Driver, Network: n.ID, NetworkName: n.Name, Global: n.Global(), Endpoint: ep.ID, Names: ep.Names}, err)
	}
	e.netMu.Lock()
	last := e.detach(n, ep.ID)
	e.netMu.Unlock()
	if err == nil && last {
		e.pluginRemove(ctx, d, n)
	}
}

// pluginRemove has a plugin forget a network of all hosts that has no endpoint on this one any more.
func (e *Engine) pluginRemove(ctx context.Context, d *remote.Driver, n *catalog.Network) {
	err := d.Remove(ctx, n.ForDriver())
	if err != nil && !errdefs.IsFailedPrecondition(err) { // else another endpoint has come, or has to go first
		e.deleteLater(pendingDelete{Plugin: n.Driver, Network: n.ID, NetworkName: n.Name, Global: n.Global()}, err)
	}
}
