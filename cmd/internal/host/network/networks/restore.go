package networks

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
)

// Restore prepares the networks for the containers that existed before the daemon started. Networks and containers must
// be loaded.
func (ns *Networks) Restore(ctx context.Context) error {
	if err := ns.Local.updateBridge(ctx); err != nil {
		return fmt.Errorf("set up the default bridge: %w", err)
	}
	if err := ns.Plugins.restore(); err != nil {
		return err
	}

	ns.awaitNetworks(ctx)
	ns.Attachments.expectEndpoints()
	return nil
}

// expectEndpoints registers the endpoints of the containers that were running when the daemon stopped. Otherwise,
// cleaning up after an exited container could remove a network's link while containers that are not yet restored still
// use it.
func (as *Attachments) expectEndpoints() {
	for _, c := range as.containers.All() {
		if st := c.Status(); st.Running() {
			as.mu.Lock()
			for _, ep := range st.Endpoints {
				as.register(ep.NetworkID, ep.ID)
			}
			as.mu.Unlock()
		}
	}
}

// Restored marks the end of the daemon's start. Until then, deletes of endpoints and addresses in libnetwork plugins
// are postponed, and joins through these plugins have a short timeout.
func (ns *Networks) Restored() { ns.restored.Store(true) }

// Load reads the stored local networks, and creates the networks "host" and "none" if they are missing.
func (l *Local) Load() error {
	if err := l.catalog.Restore(); err != nil {
		return err
	}

	have := map[string]bool{}
	for _, n := range l.catalog.Local() {
		have[n.Name] = true
		if n.Predefined() && n.Driver == netdriver.TypeBridge {
			n.Options[bridge.OptionDefault] = "true" // a stored record may lack the option
		}
	}

	for name, driver := range map[string]string{network.NetworkHost: netdriver.TypeHost, network.NetworkNone: netdriver.TypeNull} {
		if have[name] {
			continue
		}
		n := &catalog.Network{ID: state.NewID(), Name: name, Created: time.Now().UTC(), Scope: catalog.ScopeLocal, Driver: driver}
		if err := l.catalog.Keep(n); err != nil {
			return err
		}
	}
	return nil
}

// awaitNetworks waits for this host's copy of the store to catch up if a container is on an unknown global network.
// Repairing an endpoint needs the network's record.
func (ns *Networks) awaitNetworks(ctx context.Context) {
	all, err := ns.catalog.All(ctx)
	if err != nil {
		return
	}
	for _, c := range ns.containers.All() {
		for _, ep := range c.Status().Endpoints {
			known := slices.ContainsFunc(all, func(n *catalog.Network) bool { return n.ID == ep.NetworkID })
			if ep.OnCluster() && !known {
				_ = ns.catalog.Refresh(ctx) // endpoints on networks that are still missing are not repaired
				return
			}
		}
	}
}

// pruner is a driver that can remove its kernel objects for all networks except the ones in keep.
type pruner interface {
	Prune(ctx context.Context, keep []netdriver.NetworkID) error
}

// Sweep sets up or repairs the local networks, and removes the kernel objects of networks that are not used here.
func (as *Attachments) Sweep(ctx context.Context) {
	all, err := as.catalog.All(ctx)
	if err != nil {
		as.log.Error("list networks", "err", err)
		return
	}

	as.mu.Lock()
	defer as.mu.Unlock()

	as.sweepHidden(all)

	var keep []netdriver.NetworkID
	for id := range as.attached {
		keep = append(keep, netdriver.NetworkID(id))
	}

	for _, n := range all {
		if as.lazy(n) || n.Template() {
			continue
		}
		keep = append(keep, netdriver.NetworkID(n.ID))
		if err := as.drivers.Driver(n).Ensure(ctx, n.ForDriver()); err != nil {
			as.log.Error("repair network", "network", n.Name, "err", err)
		}
	}

	for _, d := range as.drivers.builtin {
		if p, ok := d.(pruner); ok {
			if err := p.Prune(ctx, keep); err != nil {
				as.log.Error("remove what no network uses", "driver", d.Type(), "err", err)
			}
		}
	}
}

// bookkeeper is a driver that keeps a list of its endpoints, because the kernel cannot list them.
type bookkeeper interface {
	Endpoints(n netdriver.Network) ([]netdriver.EndpointID, error)
	// Verify returns an error that says how an endpoint has changed since it was created.
	Verify(ctx context.Context, n netdriver.Network, id netdriver.EndpointID) error
	// Collect releases the plugins' resources for endpoints that are not on the list.
	Collect(ctx context.Context, n netdriver.Network) error
	// Disown empties the list.
	Disown() error
}

// SweepEndpoints removes the CNI endpoints that belong to no container. It checks the remaining CNI endpoints in the
// background, because the checks may be slow.
func (as *Attachments) SweepEndpoints(ctx context.Context) {
	for _, n := range as.catalog.Local() {
		if !n.CNI() {
			continue
		}
		books, ok := as.drivers.builtin[n.Driver].(bookkeeper)
		if !ok {
			continue
		}

		var valid []netdriver.EndpointID
		for _, u := range as.containers.EndpointsOn(n.ID) {
			valid = append(valid, netdriver.EndpointID(u.Endpoint.ID))
		}
		listed, err := books.Endpoints(n.ForDriver())
		if err != nil {
			as.log.Error("list endpoints", "network", n.Name, "err", err)
			continue
		}

		for _, id := range listed {
			isEndpoint := func(d pendingDelete) bool { return d.Endpoint == string(id) }
			pending := slices.ContainsFunc(as.pending.all(), isEndpoint)
			if !pending && !slices.Contains(valid, id) {
				as.log.Info("remove an endpoint that no container has", "network", n.Name, "endpoint", string(id))
				as.Leave(ctx, n, state.Endpoint{ID: string(id)})
			}
		}
		as.background.Go(func() { as.checkEndpoints(as.background.Context(), n, books, valid) })
	}
}

// checkEndpoints logs how a CNI network's endpoints changed while no daemon ran, and runs the plugins' garbage collection.
// It never repairs: only the plugins know how.
func (as *Attachments) checkEndpoints(
	ctx context.Context, n *catalog.Network, books bookkeeper, valid []netdriver.EndpointID,
) {
	for _, id := range valid {
		if err := books.Verify(ctx, n.ForDriver(), id); err != nil && ctx.Err() == nil {
			as.log.Warn("CNI check of an endpoint failed: restart its container if it is unreachable",
				"network", n.Name, "endpoint", string(id), "err", err)
		}
	}
	if err := books.Collect(ctx, n.ForDriver()); err != nil && ctx.Err() == nil {
		as.log.Error("run CNI garbage collection", "network", n.Name, "err", err)
	}
}
