package endpoints

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/host/network/announce"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// change is a change of a running container's endpoints in progress.
//
// A new endpoint is in the container's status before it is in the kernel, and an old one stays there until it has left the
// kernel. So after a crash in between, the next daemon can finish the change from the status.
type change struct {
	e      *Endpoints
	c      *inventory.Container
	spec   container.Spec
	sb     netdriver.Sandbox
	before []state.Endpoint
	now    []state.Endpoint
	gone   []state.Endpoint // the endpoints in now that are no longer requested
	fresh  []state.Endpoint // the endpoints in now that this change has created
	undo   undo.Steps
}

// reconcile makes a running container's endpoints match its spec. On error they are as before. c.Op must be held.
func (e *Endpoints) reconcile(ctx context.Context, c *inventory.Container) (err error) {
	st := c.Status()
	r := &change{
		e: e, c: c, spec: c.Spec(), sb: netdriver.Sandbox{ID: c.ID, Path: st.SandboxPath},
		before: st.Endpoints, now: slices.Clone(st.Endpoints),
	}
	defer func() {
		if err != nil {
			r.undo.Run(ctx)
		}
	}()

	plans, err := e.plan(ctx, &r.spec, r.before)
	if err != nil {
		return err
	}

	// Plugins reveal their routes only when they create an endpoint, so their networks need a second plan.
	replan := slices.ContainsFunc(plans, func(p endpointPlan) bool { return p.gatewayUnknown() || p.awaitsCNI() })
	r.undo.Add(func(context.Context) {
		r.now = r.before
		r.save()
		r.e.cfg.Names.Invalidate(r.fresh)
	})

	if err := r.createMissing(ctx, plans); err != nil {
		return err
	}

	if replan {
		if plans, err = e.plan(ctx, &r.spec, r.now); err != nil {
			return err
		}
		if err := r.createMissing(ctx, plans); err != nil {
			return err
		}
	}

	if err := r.publishAndRecheckMACs(ctx); err != nil {
		return err
	}
	if err := r.moveGateway(ctx, plans); err != nil {
		return err
	}
	if err := errors.Join(e.cfg.Names.Update(ctx, c, r.before, r.after(), &r.undo), failpoint.Step("tell")); err != nil {
		return err
	}

	r.finish(ctx)
	return nil
}

// save stores the endpoints in the container's status, and updates its names and balancing rules.
func (r *change) save() {
	r.c.Update(func(s *state.Status) { s.Endpoints = slices.Clone(r.now) })
	r.e.cfg.Names.Invalidate(r.now)
	if err := r.e.cfg.Backends.Update(r.e.cfg.Background.Context(), r.c); err != nil {
		r.e.cfg.Log.Error("write a container's rules for services", "container", r.c.ID, "err", err)
	}
	r.e.cfg.Backends.UpdateNeighbours(r.e.cfg.Background.Context(), r.c, slices.Concat(r.fresh, r.gone))
}

func (r *change) index(p *endpointPlan) int {
	return slices.IndexFunc(r.now, p.isFulfilledBy)
}

// createMissing creates the endpoints that are missing, without default routes.
func (r *change) createMissing(ctx context.Context, plans []endpointPlan) error {
	r.gone = slices.Clone(r.now)
	for i := range plans {
		p := &plans[i]
		if at := r.index(p); at >= 0 {
			id := r.now[at].ID
			r.gone = slices.DeleteFunc(r.gone, func(ep state.Endpoint) bool { return ep.ID == id })
			continue
		}

		ep, err := r.e.allocate(ctx, &r.spec, *p, &r.undo)
		if err != nil {
			return err
		}

		ep.Default, ep.Default6, ep.PortFamily, ep.Connecting = false, false, 0, true
		r.now = append(r.now, ep)
		r.fresh = append(r.fresh, ep)
		r.save()
		r.e.macs.drop(ep)
		failpoint.Reach("endpoint-kept")
		if err := r.e.join(ctx, p.network, &ep, r.sb, &r.undo); err != nil {
			return err
		}

		if p.byPlugin || p.network.CNI() { // the plugin has filled in the endpoint
			r.now[len(r.now)-1], r.fresh[len(r.fresh)-1] = ep, ep
			r.save()
		}
	}
	return nil
}

// moveGateway moves the default routes and the published ports to the endpoints that the plans name.
func (r *change) moveGateway(ctx context.Context, plans []endpointPlan) error {
	was := slices.Clone(r.now)
	var ports []netdriver.PortMapping
	reserved := false // the container already holds its host ports
	for i := range r.now {
		ep := &r.now[i]
		if r.e.cfg.Ports.Reserved(ep) && ep.Publishes(false) { // an endpoint for IPv6 alone has a copy
			ports, reserved = append(ports, ep.Ports...), true
		}
		ep.Default, ep.Default6, ep.Ports, ep.PortFamily = false, false, nil, 0
	}

	for i := range plans {
		p := &plans[i]
		ep := &r.now[r.index(p)]
		ep.Default, ep.Default6, ep.PortFamily = p.gateway, p.gateway6, p.portFamily
		if p.isCarrier {
			setGateways(ep, p.network)
		} else if p.network.Driver == netdriver.TypeOverlay { // only a carrier's gateways lead anywhere
			ep.Gateway, ep.Gateway6 = netip.Addr{}, netip.Addr{}
		}
		if !p.publishes {
			continue
		}
		if !reserved {
			r.e.cfg.Ports.Release(r.spec.Name) // the host ports that stayed reserved while a plugin forwarded them
			var err error
			if ports, err = r.e.cfg.Ports.Reserve(ctx, &r.spec, *ep, p.ports, &r.undo); err != nil {
				r.now = was
				return err
			}
		}
		ep.Ports = ports
	}
	sharePorts(r.now)

	changed := gatewayChanges(was, r.now)
	if len(changed) == 0 {
		return nil
	}

	r.save()
	for _, i := range changed {
		n := r.e.cfg.Networks.Reader.NetworkOf(ctx, was[i])
		r.undo.Add(func(ctx context.Context) {
			if err := r.e.cfg.Networks.Attachments.Join(ctx, n, &was[i], r.sb, nil); err != nil {
				r.e.cfg.Log.Error("revert a change of the gateway", "container", r.c.ID, "network", n.Name, "err", err)
			}
		})
		if n.CNI() && slices.ContainsFunc(r.gone, func(ep state.Endpoint) bool { return ep.ID == was[i].ID }) {
			continue // a CNI endpoint's ports are removed only together with the endpoint
		}
		err := errors.Join(failpoint.Step("lead"), r.e.cfg.Networks.Attachments.Join(ctx, n, &r.now[i], r.sb, nil))
		if err != nil {
			return fmt.Errorf("change the gateway to network %s: %w", n.Name, err)
		}
	}
	return nil
}

// gatewayChanges returns the indexes of the endpoints whose default routes or ports differ, in the order to apply them.
func gatewayChanges(was, is []state.Endpoint) []int {
	var changed []int
	for _, loses := range []bool{true, false} { // losers first: a host port maps to one endpoint at a time
		for i := range is {
			less, more := exceeds(&was[i], &is[i]), exceeds(&is[i], &was[i])
			if loses && less || !loses && !less && more {
				changed = append(changed, i)
			}
		}
	}
	return changed
}

// exceeds reports whether a has a default route or a family's ports that b lacks.
func exceeds(a, b *state.Endpoint) bool {
	return a.Default && !b.Default || a.Default6 && !b.Default6 ||
		a.Publishes(false) && !b.Publishes(false) || a.Publishes(true) && !b.Publishes(true)
}

// after returns the endpoints that remain when the change is finished.
func (r *change) after() []state.Endpoint { return state.Without(r.now, r.gone) }

// finish runs the steps that cannot fail.
// Other hosts learn of the change before old endpoints are removed and their addresses become free.
func (r *change) finish(ctx context.Context) {
	e, c := r.e, r.c
	after := r.after()
	e.cfg.Announcer.Publish(ctx, e.cfg.Announcer.Records(&r.spec, after, c.Status().Serves), announce.IDs(e.cfg.Announcer.Records(&r.spec, r.gone, nil)))
	failpoint.Reach("reshape-told")

	for _, ep := range r.fresh {
		e.cfg.Networks.Events.PublishEndpoint(e.cfg.Networks.Reader.NetworkOf(ctx, ep), events.ActionConnect, c.ID)
	}

	if !e.cfg.Names.NeedsResolver(&r.spec, after) {
		e.cfg.Names.Stop(c)
	}

	for _, ep := range r.gone {
		e.cfg.Networks.Attachments.Leave(ctx, e.cfg.Networks.Reader.NetworkOf(ctx, ep), ep)
	}

	failpoint.Reach("reshape-left")
	r.now = after
	for i := range r.now {
		r.now[i].Connecting = false
	}
	r.save()
	failpoint.Reach("reshape-kept")

	if networks := c.Status().Serves.NetworkIDs(); len(networks) > 0 {
		if err := e.cfg.Backends.UpdateNetworks(ctx, networks); err != nil {
			e.cfg.Log.Error("write containers' rules for services", "err", err)
		}
	}

	e.cfg.Names.Invalidate(r.gone)
	if !slices.ContainsFunc(after, func(ep state.Endpoint) bool { return ep.LeadsOutside() }) {
		e.cfg.Ports.Release(r.spec.Name)
	}

	for _, ep := range r.gone {
		n := e.cfg.Networks.Reader.NetworkOf(ctx, ep)
		e.cfg.Networks.Addresses.ReleaseAll(ctx, n, &ep)
		e.cfg.Networks.Events.PublishEndpoint(n, events.ActionDisconnect, c.ID)
	}
}

// FinishChange completes a connect or disconnect that an earlier daemon left unfinished.
func (e *Endpoints) FinishChange(ctx context.Context, c *inventory.Container) error {
	if !inChange(c) {
		return nil
	}
	c.Op.Lock()
	defer c.Op.Unlock()
	return e.reconcile(ctx, c)
}

// inChange reports whether a connect or disconnect is unfinished, so that the kernel may not be as the container's status says.
func inChange(c *inventory.Container) bool {
	requested := c.Spec().Networks
	return slices.ContainsFunc(c.Status().Endpoints, func(ep state.Endpoint) bool {
		return ep.Connecting || ep.Key != "" && requested[ep.Key] == nil
	})
}
