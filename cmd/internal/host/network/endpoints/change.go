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
	e        *Endpoints
	c        *inventory.Container
	spec     container.Spec
	sandbox  netdriver.Sandbox
	before   []state.Endpoint
	current  []state.Endpoint
	obsolete []state.Endpoint // in current, but no longer requested
	created  []state.Endpoint
	undo     undo.Steps
}

// reconcile makes a running container's endpoints match its spec. On error they are as before. c.Op must be held.
func (e *Endpoints) reconcile(ctx context.Context, c *inventory.Container) (err error) {
	st := c.Status()
	ch := &change{
		e: e, c: c, spec: c.Spec(), sandbox: netdriver.Sandbox{ID: c.ID, Path: st.SandboxPath},
		before: st.Endpoints, current: slices.Clone(st.Endpoints),
	}
	defer func() {
		if err != nil {
			ch.undo.Run(ctx)
		}
	}()

	plans, err := e.plan(ctx, &ch.spec, ch.before)
	if err != nil {
		return err
	}

	// Plugins reveal their routes only when they create an endpoint, so their networks need a second plan.
	replan := slices.ContainsFunc(plans, func(p endpointPlan) bool { return p.gatewayUnknown() || p.awaitsCNI() })
	ch.undo.Add(func(context.Context) {
		ch.current = ch.before
		ch.save()
		ch.e.cfg.Names.Invalidate(ch.created)
	})

	if err := ch.createMissing(ctx, plans); err != nil {
		return err
	}

	if replan {
		if plans, err = e.plan(ctx, &ch.spec, ch.current); err != nil {
			return err
		}
		if err := ch.createMissing(ctx, plans); err != nil {
			return err
		}
	}

	if err := ch.publishAndRecheckMACs(ctx); err != nil {
		return err
	}
	if err := ch.moveGateway(ctx, plans); err != nil {
		return err
	}
	if err := errors.Join(e.cfg.Names.Update(ctx, c, ch.before, ch.remaining(), &ch.undo), failpoint.Step("tell")); err != nil {
		return err
	}

	ch.finish(ctx)
	return nil
}

// save stores the endpoints in the container's status, and updates its names and balancing rules.
func (ch *change) save() {
	ch.c.Update(func(s *state.Status) { s.Endpoints = slices.Clone(ch.current) })
	ch.e.cfg.Names.Invalidate(ch.current)
	if err := ch.e.cfg.Backends.Update(ch.e.cfg.Background.Context(), ch.c); err != nil {
		ch.e.cfg.Log.Error("write a container's rules for services", "container", ch.c.ID, "err", err)
	}
	ch.e.cfg.Backends.UpdateNeighbours(ch.e.cfg.Background.Context(), ch.c, slices.Concat(ch.created, ch.obsolete))
	if err := ch.e.cfg.HostAccess.Update(ch.e.cfg.Background.Context(), &ch.spec, ch.current); err != nil {
		ch.e.cfg.Log.Error("let the host reach a container", "container", ch.c.ID, "err", err)
	}
}

func (ch *change) index(p *endpointPlan) int {
	return slices.IndexFunc(ch.current, p.isFulfilledBy)
}

// createMissing creates the endpoints that are missing, without default routes.
func (ch *change) createMissing(ctx context.Context, plans []endpointPlan) error {
	ch.obsolete = slices.Clone(ch.current)
	for i := range plans {
		p := &plans[i]
		if at := ch.index(p); at >= 0 {
			id := ch.current[at].ID
			ch.obsolete = slices.DeleteFunc(ch.obsolete, func(ep state.Endpoint) bool { return ep.ID == id })
			continue
		}

		ep, err := ch.e.allocate(ctx, &ch.spec, *p, &ch.undo)
		if err != nil {
			return err
		}

		ep.Default, ep.Default6, ep.PortFamily, ep.Connecting = false, false, 0, true
		ch.current = append(ch.current, ep)
		ch.created = append(ch.created, ep)
		ch.save()
		ch.e.macs.drop(ep)
		failpoint.Reach("endpoint-kept")
		if err := ch.e.join(ctx, p.network, &ep, ch.sandbox, &ch.undo); err != nil {
			return err
		}

		if p.byPlugin || p.network.CNI() { // the plugin has filled in the endpoint
			ch.current[len(ch.current)-1], ch.created[len(ch.created)-1] = ep, ep
			ch.save()
		}
	}
	return nil
}

// moveGateway moves the default routes and the published ports to the endpoints that the plans name.
func (ch *change) moveGateway(ctx context.Context, plans []endpointPlan) error {
	beforeMove := slices.Clone(ch.current)
	var ports []netdriver.PortMapping
	holdsHostPorts := false
	for i := range ch.current {
		ep := &ch.current[i]
		if ch.e.cfg.Ports.Reserved(ep) && ep.Publishes(false) { // an endpoint for IPv6 alone has a copy
			ports, holdsHostPorts = append(ports, ep.Ports...), true
		}
		ep.Default, ep.Default6, ep.Ports, ep.PortFamily = false, false, nil, 0
	}

	for i := range plans {
		p := &plans[i]
		ep := &ch.current[ch.index(p)]
		ep.Default, ep.Default6, ep.PortFamily = p.gateway, p.gateway6, p.portFamily
		if p.isCarrier {
			setGateways(ep, p.network)
		} else if p.network.Driver == netdriver.TypeOverlay { // only a carrier's gateways lead anywhere
			ep.Gateway, ep.Gateway6 = netip.Addr{}, netip.Addr{}
		}
		if !p.publishes {
			continue
		}
		if !holdsHostPorts {
			ch.e.cfg.Ports.Release(ch.spec.Name) // the host ports that stayed reserved while a plugin forwarded them
			var err error
			if ports, err = ch.e.cfg.Ports.Reserve(ctx, &ch.spec, *ep, p.ports, &ch.undo); err != nil {
				ch.current = beforeMove
				return err
			}
		}
		ep.Ports = ports
	}
	sharePorts(ch.current)

	changed := gatewayChanges(beforeMove, ch.current)
	if len(changed) == 0 {
		return nil
	}

	ch.save()
	for _, i := range changed {
		n := ch.e.cfg.Networks.Reader.NetworkOf(ctx, beforeMove[i])
		ch.undo.Add(func(ctx context.Context) {
			if err := ch.e.cfg.Networks.Attachments.Join(ctx, n, &beforeMove[i], ch.sandbox, nil); err != nil {
				ch.e.cfg.Log.Error("revert a change of the gateway", "container", ch.c.ID, "network", n.Name, "err", err)
			}
		})
		if n.CNI() && slices.ContainsFunc(ch.obsolete, func(ep state.Endpoint) bool { return ep.ID == beforeMove[i].ID }) {
			continue // a CNI endpoint's ports are removed only together with the endpoint
		}
		err := errors.Join(failpoint.Step("lead"), ch.e.cfg.Networks.Attachments.Join(ctx, n, &ch.current[i], ch.sandbox, nil))
		if err != nil {
			return fmt.Errorf("change the gateway to network %s: %w", n.Name, err)
		}
	}
	return nil
}

// gatewayChanges returns the indexes of the endpoints whose default routes or ports differ, in the order to apply them.
func gatewayChanges(before, after []state.Endpoint) []int {
	var changed []int
	for _, losersTurn := range []bool{true, false} { // losers first: a host port maps to one endpoint at a time
		for i := range after {
			loses := hasRouteOrPortsMissingFrom(&before[i], &after[i])
			gains := hasRouteOrPortsMissingFrom(&after[i], &before[i])
			if losersTurn && loses || !losersTurn && !loses && gains {
				changed = append(changed, i)
			}
		}
	}
	return changed
}

func hasRouteOrPortsMissingFrom(a, b *state.Endpoint) bool {
	return a.Default && !b.Default || a.Default6 && !b.Default6 ||
		a.Publishes(false) && !b.Publishes(false) || a.Publishes(true) && !b.Publishes(true)
}

func (ch *change) remaining() []state.Endpoint { return state.Without(ch.current, ch.obsolete) }

// finish runs the steps that cannot fail.
// Other hosts learn of the change before old endpoints are removed and their addresses become free.
func (ch *change) finish(ctx context.Context) {
	e, c := ch.e, ch.c
	remaining := ch.remaining()
	e.cfg.Announcer.Publish(ctx, e.cfg.Announcer.Records(&ch.spec, remaining, c.Status().Serves), announce.IDs(e.cfg.Announcer.Records(&ch.spec, ch.obsolete, nil)))
	failpoint.Reach("reshape-told")

	for _, ep := range ch.created {
		e.cfg.Networks.Events.PublishEndpoint(e.cfg.Networks.Reader.NetworkOf(ctx, ep), events.ActionConnect, c.ID)
	}

	if !e.cfg.Names.NeedsResolver(&ch.spec, remaining) {
		e.cfg.Names.Stop(c)
	}

	for _, ep := range ch.obsolete {
		e.cfg.Networks.Attachments.Leave(ctx, e.cfg.Networks.Reader.NetworkOf(ctx, ep), ep)
	}

	failpoint.Reach("reshape-left")
	ch.current = remaining
	for i := range ch.current {
		ch.current[i].Connecting = false
	}
	ch.save()
	failpoint.Reach("reshape-kept")

	if networks := c.Status().Serves.NetworkIDs(); len(networks) > 0 {
		if err := e.cfg.Backends.UpdateNetworks(ctx, networks); err != nil {
			e.cfg.Log.Error("write containers' rules for services", "err", err)
		}
	}

	e.cfg.Names.Invalidate(ch.obsolete)
	if !slices.ContainsFunc(remaining, func(ep state.Endpoint) bool { return ep.LeadsOutside() }) {
		e.cfg.Ports.Release(ch.spec.Name)
	}

	for _, ep := range ch.obsolete {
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
		return ep.Connecting || !ep.IsImplicit() && requested[ep.Key] == nil
	})
}
