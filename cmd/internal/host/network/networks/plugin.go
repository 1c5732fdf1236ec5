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

// usesPlugins reports whether the network's driver or its address manager is a plugin.
func (ns *Networks) usesPlugins(n *catalog.Network) bool { return n.IPAM != "" || ns.plugin(n) != nil }

// createWithPlugins creates a local network that uses plugins. The lock is not held while they are called.
func (ns *Networks) createWithPlugins(ctx context.Context, n *catalog.Network) (err error) {
	var u undo.Steps
	defer func() {
		if err != nil {
			u.Run(ctx)
			err = fmt.Errorf("create network %s: %w", n.Name, err)
		}
	}()

	if err := ns.claimName(ctx, n); err != nil {
		return err
	}
	defer ns.unclaimName(n)

	if err := ns.choosePluginSubnets(ctx, n, &u); err != nil {
		return err
	}

	d := ns.Driver(n)
	if err := d.Check(n.ForDriver()); err != nil {
		return err
	}

	if ns.plugin(n) == nil {
		ns.mu.Lock()
		defer ns.mu.Unlock()
	}
	u.Add(func(ctx context.Context) {
		if err := d.Remove(ctx, n.ForDriver()); err != nil {
			ns.cfg.Log.Error("remove a half-created network", "network", n.ID, "err", err)
		}
	})

	if err := errors.Join(failpoint.Step("network-ensure"), d.Ensure(ctx, n.ForDriver())); err != nil {
		return err
	}
	return errors.Join(failpoint.Step("network-keep"), ns.cfg.Catalog.Keep(n))
}

// claimName reserves the network's name, and later its subnets, until unclaimName.
func (ns *Networks) claimName(ctx context.Context, n *catalog.Network) error {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	all, err := ns.cfg.Catalog.All(ctx)
	if err != nil {
		return err
	}
	if err := catalog.CheckName(ns.withCreating(all), n.Name); err != nil {
		return err
	}
	ns.creating[n.ID] = &catalog.Network{ID: n.ID, Name: n.Name}
	return nil
}

func (ns *Networks) unclaimName(n *catalog.Network) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	delete(ns.creating, n.ID)
}

// choosePluginSubnets chooses the subnets of a local network, or has its address manager choose them.
func (ns *Networks) choosePluginSubnets(ctx context.Context, n *catalog.Network, u *undo.Steps) error {
	skip4, skip6, err := ns.skipGateway(ctx, n)
	if err != nil {
		return err
	}
	if n.IPAM != "" {
		return ns.requestPools(ctx, n, skip4, skip6, u)
	}

	ns.mu.Lock()
	defer ns.mu.Unlock()

	all, err := ns.cfg.Catalog.All(ctx)
	if err != nil {
		return err
	}

	if err := ns.chooseSubnets(n, ns.withCreating(all), ns.localBlocks(), ns.localULA()); err != nil {
		return err
	}

	n.DropGateways(skip4, skip6)
	ns.creating[n.ID].Subnets = slices.Clone(n.Subnets)
	return nil
}

// skipGateway reports for which families the network's plugin wants no gateway address.
func (ns *Networks) skipGateway(ctx context.Context, n *catalog.Network) (skip4, skip6 bool, err error) {
	if d := ns.plugin(n); d != nil {
		return d.SkipGateway(ctx, n.ForDriver(), !n.DisableIPv4, n.EnableIPv6)
	}
	return false, false, nil
}

// withCreating adds the networks that are being created. ns.mu must be held.
func (ns *Networks) withCreating(all []*catalog.Network) []*catalog.Network {
	return append(all, slices.Collect(maps.Values(ns.creating))...)
}

// errStarting is why deletes are postponed while the daemon starts: plugins may start after it.
var errStarting = errors.New("the daemon starts")

// removeWithPlugins removes a local network that uses plugins. The lock is not held while they are called.
func (ns *Networks) removeWithPlugins(ctx context.Context, n *catalog.Network) error {
	pl := ns.plugin(n)
	ns.mu.Lock()
	err := ns.checkUnused(n)
	if err == nil && len(ns.attached[n.ID]) > 0 {
		err = activeEndpoints(n, []string{inTransition})
	}
	if err == nil && pl == nil {
		err = ns.Driver(n).Remove(ctx, n.ForDriver())
	}

	ns.removing[n.ID] = err == nil
	ns.mu.Unlock()
	defer func() {
		ns.mu.Lock()
		delete(ns.removing, n.ID)
		ns.mu.Unlock()
	}()
	if err == nil && pl != nil {
		if _, err = pl.Capabilities(ctx); err == nil {
			err = ns.retryDeletes(ctx, func(d pendingDelete) bool { return d.Network == n.ID && d.Pool == "" })
		}
		if err = errors.Join(err, failpoint.Step("network-unmake")); err != nil {
			err = fmt.Errorf("remove network %s: %w", n.Name, err)
		}
	}
	if err != nil {
		return err
	}

	ns.returnPools(ctx, n)
	if pl != nil {
		if err := pl.Remove(ctx, n.ForDriver()); err != nil {
			ns.deleteLater(pendingDelete{Plugin: n.Driver, Network: n.ID, NetworkName: n.Name}, err)
		}
	}

	failpoint.Reach("network-unmade")
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.forget(n)
}

// allocateGlobal lets a plugin allocate what it needs for a global network that is about to be created.
func (ns *Networks) allocateGlobal(ctx context.Context, n *catalog.Network, u *undo.Steps) error {
	d := ns.plugin(n)
	if d == nil {
		return nil
	}

	if n.IPAM == "" {
		skip4, skip6, err := ns.skipGateway(ctx, n)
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
	u.Add(func(ctx context.Context) { ns.freePlugin(ctx, n) })
	return nil
}

// freeGlobal lets plugins free what they allocated for a removed global network.
func (ns *Networks) freeGlobal(ctx context.Context, n *catalog.Network) {
	ns.freePlugin(ctx, n)
	ns.returnPools(ctx, n)
}

func (ns *Networks) freePlugin(ctx context.Context, n *catalog.Network) {
	d := ns.plugin(n)
	if d == nil {
		return
	}
	if err := d.Free(ctx, netdriver.NetworkID(n.ID)); err != nil {
		ns.cfg.Log.Error("free a plugin's allocation for a removed network", "plugin", n.Driver, "network", n.ID, "err", err)
	}
}

// pluginInfo returns the plugin's information about this host's endpoints, by endpoint ID.
func (ns *Networks) pluginInfo(ctx context.Context, n *catalog.Network) map[string]map[string]string {
	d := ns.plugin(n)
	if d == nil {
		return nil
	}
	out := map[string]map[string]string{}
	for _, u := range ns.cfg.Containers.EndpointsOn(n.ID) {
		info, err := d.Info(ctx, netdriver.NetworkID(n.ID), netdriver.EndpointID(u.Endpoint.ID))
		if err != nil {
			ns.cfg.Log.Warn("get a plugin's endpoint information", "plugin", n.Driver, "network", n.Name, "err", err)
			break
		}
		out[u.Endpoint.ID] = info
	}
	return out
}
