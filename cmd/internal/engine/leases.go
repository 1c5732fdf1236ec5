package engine

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/leases"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/runtime/container"
)

// Leases returns what gives this host's containers, and the cluster's services, their addresses.
func (e *Engine) Leases() *leases.Leases { return e.leases }

// leaseHost is this host as its leases see it.
type leaseHost struct{ *Engine }

// Containers returns all containers of this host.
func (h leaseHost) Containers() []state.Container {
	all := h.all()
	out := make([]state.Container, 0, len(all))
	for _, b := range all {
		out = append(out, state.Container{Spec: b.specCopy(), Status: b.statusCopy()})
	}
	return out
}

// AtRest returns the containers that are not in the middle of a step, and this host's own endpoint for services' ports.
func (h leaseHost) AtRest() (holders []state.Container, busy map[string]bool) {
	busy = map[string]bool{}
	if h.ingress.joining.Load() {
		busy[h.ingressHolder()] = true
	} else if ep := h.ingress.endpoint.Load(); ep != nil {
		holders = append(holders, state.Container{
			Spec: container.Spec{ID: h.ingressHolder(), Name: ingressEndpoint}, Status: state.Status{Endpoints: []state.Endpoint{*ep}},
		})
	}

	for _, b := range h.all() {
		if !b.op.TryLock() {
			busy[b.id] = true
			continue
		}
		holders = append(holders, state.Container{Spec: b.specCopy(), Status: b.statusCopy()})
		b.op.Unlock()
	}
	return holders, busy
}

// KeepNetworks makes the networks that this host made while it was apart from the others the cluster's.
func (h leaseHost) KeepNetworks(ctx context.Context) error { return h.keepOwnNetworks(ctx) }

// Hide takes endpoints' records back from the other hosts.
func (h leaseHost) Hide(ctx context.Context, endpoints []string) { h.publish(ctx, nil, endpoints) }

// Show publishes a container's records again. False: the container is in the middle of a step, which may end it.
func (h leaseHost) Show(ctx context.Context, id string) bool {
	b, err := h.find(id)
	if err != nil {
		return true // removed
	}
	if !b.op.TryLock() {
		return false
	}
	defer b.op.Unlock()
	if err := h.republish(ctx, b); err != nil {
		h.log.Warn("publish a container again", "container", b.id, "err", err)
	}
	return true
}

// forgetNetwork removes a local network's record, and what is known of its addresses.
func (e *Engine) forgetNetwork(n *catalog.Network) error {
	if err := e.networks.Forget(n); err != nil {
		return err
	}
	e.leases.Forget(n)
	return nil
}
