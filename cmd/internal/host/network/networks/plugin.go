package networks

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
)

// usesPlugins reports whether a network has a libnetwork plugin as its driver or for IPAM.
func (ds *Drivers) usesPlugins(n *catalog.Network) bool { return n.IPAM != "" || ds.plugin(n) != nil }

// createWithPlugins creates a local network that uses plugins. Plugins may hang, so it calls them without l.mu.
func (l *Local) createWithPlugins(ctx context.Context, n *catalog.Network) (err error) {
	var u undo.Steps
	defer func() {
		if err != nil {
			u.Run(ctx)
			err = fmt.Errorf("create network %s: %w", n.Name, err)
		}
	}()

	if err := l.claimName(ctx, n); err != nil {
		return err
	}
	defer l.unclaimName(n)

	if err := l.choosePluginSubnets(ctx, n, &u); err != nil {
		return err
	}

	d := l.drivers.Driver(n)
	if err := d.Check(n.ForDriver()); err != nil {
		return err
	}

	// If only IPAM is a plugin, the driver is built in and runs under the lock.
	if l.drivers.plugin(n) == nil {
		l.mu.Lock()
		defer l.mu.Unlock()
	}
	u.Add(func(ctx context.Context) {
		if err := d.Remove(ctx, n.ForDriver()); err != nil {
			l.log.Error("remove a half-created network", "network", n.ID, "err", err)
		}
	})

	if err := errors.Join(failpoint.Step("network-ensure"), d.Ensure(ctx, n.ForDriver())); err != nil {
		return err
	}
	return errors.Join(failpoint.Step("network-keep"), l.catalog.Keep(n))
}

// claimName reserves the network's name, and later its subnets, until unclaimName.
func (l *Local) claimName(ctx context.Context, n *catalog.Network) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	all, err := l.catalog.All(ctx)
	if err != nil {
		return err
	}
	if err := catalog.CheckName(l.withCreating(all), n.Name); err != nil {
		return err
	}
	l.creating[n.ID] = &catalog.Network{ID: n.ID, Name: n.Name}
	return nil
}

func (l *Local) unclaimName(n *catalog.Network) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.creating, n.ID)
}

// choosePluginSubnets chooses and reserves the subnets of a local network, or requests them from its IPAM plugin.
func (l *Local) choosePluginSubnets(ctx context.Context, n *catalog.Network, u *undo.Steps) error {
	skip4, skip6, err := l.drivers.skipGateway(ctx, n)
	if err != nil {
		return err
	}
	if n.IPAM != "" {
		return l.addresses.requestPools(ctx, n, skip4, skip6, u)
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	all, err := l.catalog.All(ctx)
	if err != nil {
		return err
	}

	if err := l.subnets.choose(n, l.withCreating(all), l.subnets.localBlocks(), l.subnets.localULA()); err != nil {
		return err
	}

	n.DropGateways(skip4, skip6)
	l.creating[n.ID].Subnets = slices.Clone(n.Subnets)
	return nil
}

// skipGateway reports for which families the network's plugin wants no gateway address.
func (ds *Drivers) skipGateway(ctx context.Context, n *catalog.Network) (skip4, skip6 bool, err error) {
	if d := ds.plugin(n); d != nil {
		return d.SkipGateway(ctx, n.ForDriver(), !n.DisableIPv4, n.EnableIPv6)
	}
	return false, false, nil
}

// withCreating appends the networks that are being created to all. l.mu must be held.
func (l *Local) withCreating(all []*catalog.Network) []*catalog.Network {
	return append(all, slices.Collect(maps.Values(l.creating))...)
}

// errStarting is the reason recorded for a delete that is postponed while the daemon starts, when plugins may not be
// running yet.
var errStarting = errors.New("the daemon starts")

// removeWithPlugins removes a local network that uses plugins. Plugins may hang, so it calls them without l.mu.
func (l *Local) removeWithPlugins(ctx context.Context, n *catalog.Network) error {
	if err := l.beginRemoval(ctx, n); err != nil {
		return err
	}
	defer l.endRemoval(n)

	pl := l.drivers.plugin(n)
	if pl != nil {
		// The plugin must be running, and must first delete the endpoints that it missed.
		_, err := pl.Capabilities(ctx)
		if err == nil {
			err = l.plugins.retryDeletes(ctx, func(d pendingDelete) bool { return d.Network == n.ID && d.Pool == "" })
		}
		if err := errors.Join(err, failpoint.Step("network-unmake")); err != nil {
			return fmt.Errorf("remove network %s: %w", n.Name, err)
		}
	}

	l.addresses.returnPools(ctx, n)
	if pl != nil {
		if err := pl.Remove(ctx, n.ForDriver()); err != nil {
			l.pending.add(pendingDelete{Plugin: n.Driver, Network: n.ID, NetworkName: n.Name}, err)
		}
	}

	failpoint.Reach("network-unmade")
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.forget(n)
}

// beginRemoval closes an unused network to new endpoints and to other removals, until endRemoval.
func (l *Local) beginRemoval(ctx context.Context, n *catalog.Network) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkRemovable(n); err != nil {
		return err
	}

	// If only IPAM is a plugin, the driver is built in and runs under the lock.
	if l.drivers.plugin(n) == nil {
		if err := l.drivers.Driver(n).Remove(ctx, n.ForDriver()); err != nil {
			return fmt.Errorf("remove network %s: %w", n.Name, err)
		}
	}
	l.attachments.setRemoving(n.ID)
	return nil
}

func (l *Local) endRemoval(n *catalog.Network) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.attachments.clearRemoving(n.ID)
}

// allocateGlobal asks the driver plugin, if any, to allocate the cluster-wide resources of a new network, and adds
// their release to u.
func (g *Global) allocateGlobal(ctx context.Context, n *catalog.Network, u *undo.Steps) error {
	d := g.drivers.plugin(n)
	if d == nil {
		return nil
	}

	if n.IPAM == "" {
		skip4, skip6, err := g.drivers.skipGateway(ctx, n)
		if err != nil {
			return fmt.Errorf("create network %s: %w", n.Name, err)
		}
		n.DropGateways(skip4, skip6)
	}

	n.State = nil
	state, err := d.Allocate(ctx, n.ForDriver())
	if err != nil {
		return fmt.Errorf("create network %s: %w", n.Name, err)
	}

	n.State = state
	u.Add(func(ctx context.Context) { g.freePlugin(ctx, n) })
	return nil
}

// freeGlobal releases the resources of a removed global network in its driver plugin and its IPAM plugin.
func (g *Global) freeGlobal(ctx context.Context, n *catalog.Network) {
	g.freePlugin(ctx, n)
	g.addresses.returnPools(ctx, n)
}

// freePlugin undoes allocateGlobal. A failure is only logged.
func (g *Global) freePlugin(ctx context.Context, n *catalog.Network) {
	d := g.drivers.plugin(n)
	if d == nil {
		return
	}
	if err := d.Free(ctx, netdriver.NetworkID(n.ID)); err != nil {
		g.log.Error("free a plugin's allocation for a removed network", "plugin", n.Driver, "network", n.ID, "err", err)
	}
}

// pluginInfo returns the plugin's information about this host's endpoints, by endpoint ID.
func (rd *Reader) pluginInfo(ctx context.Context, n *catalog.Network) map[string]map[string]string {
	d := rd.drivers.plugin(n)
	if d == nil {
		return nil
	}
	out := map[string]map[string]string{}
	for _, u := range rd.containers.EndpointsOn(n.ID) {
		info, err := d.Info(ctx, netdriver.NetworkID(n.ID), netdriver.EndpointID(u.Endpoint.ID))
		if err != nil {
			rd.log.Warn("get a plugin's endpoint information", "plugin", n.Driver, "network", n.Name, "err", err)
			break
		}
		out[u.Endpoint.ID] = info
	}
	return out
}
