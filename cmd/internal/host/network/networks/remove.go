package networks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// NetworkRemove removes a network that no container uses.
func (ns *Networks) NetworkRemove(ctx context.Context, ref string) error {
	n, err := ns.catalog.Find(ctx, ref)
	if u := (*catalog.Unconfirmed)(nil); errors.As(err, &u) {
		return u.Cause // the network may exist, and clients treat "not found" as already removed
	}
	if err != nil {
		return err
	}
	if n.Predefined() {
		return apierror.Forbidden("%s is a pre-defined network and cannot be removed", n.Name)
	}
	if n.Edge {
		return apierror.Forbidden("network %s carries the requests for routes, and goes with the last of them: see minictl route ls", n.Name)
	}
	if err := ns.checkManager("remove", n); err != nil {
		return err
	}

	switch {
	case n.ConfigOnly():
		err = ns.Local.removeConfig(n)
	case n.PerHost():
		err = ns.PerHost.remove(ctx, n)
	case n.Global():
		err = ns.Global.remove(ctx, n)
	case ns.Drivers.usesPlugins(n):
		err = ns.Local.removeWithPlugins(ctx, n)
	default:
		err = ns.Local.remove(ctx, n)
	}
	if err != nil {
		return err
	}

	ns.Events.Publish(n, events.ActionDestroy)
	return nil
}

// inTransition describes an endpoint that is in the kernel but in no container's status.
const inTransition = "of a container that starts or stops just now"

// activeEndpoints returns Docker's error for removing a network that is in use.
func activeEndpoints(n *catalog.Network, holders []string) error {
	err := apierror.Forbidden("error while removing network: network %s has active endpoints (%s)", n.Name, strings.Join(holders, ", "))
	return apierror.With(err, apierror.Detail{Code: api.CodeNetworkInUse})
}

// remove deletes an unused network with a built-in driver from the kernel and from the catalog.
func (l *Local) remove(ctx context.Context, n *catalog.Network) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkRemovable(n); err != nil {
		return err
	}
	err := errors.Join(failpoint.Step("network-unmake"), l.drivers.Driver(n).Remove(ctx, n.ForDriver()))
	if err != nil {
		return fmt.Errorf("remove network %s: %w", n.Name, err)
	}
	failpoint.Reach("network-unmade")
	return l.forget(n)
}

// checkRemovable refuses a local network that has endpoints, or that another request has begun to remove since n was
// looked up. l.mu must be held.
func (l *Local) checkRemovable(n *catalog.Network) error {
	if l.catalog.LocalByID(n.ID) == nil {
		return apierror.NotFound("network %s not found", n.Name)
	}
	if l.attachments.isRemoving(n.ID) {
		return apierror.Forbidden("removal of network %s is already in progress", n.Name)
	}

	var holders []string
	for _, use := range l.containers.EndpointsOn(n.ID) {
		holders = append(holders, fmt.Sprintf("name:%q id:%q", use.Name, state.ShortID(use.Endpoint.ID)))
	}
	if len(holders) > 0 {
		return activeEndpoints(n, holders)
	}
	if l.attachments.hasEndpoints(n.ID) {
		return activeEndpoints(n, []string{inTransition})
	}
	return nil
}

// forget removes a local network's record and its leases.
func (l *Local) forget(n *catalog.Network) error {
	if err := l.catalog.Forget(n); err != nil {
		return err
	}
	l.leases.Local.Forget(n)
	return nil
}

// remove deletes a global network and its leases from the cluster's store, unless a service or a container uses it.
func (g *Global) remove(ctx context.Context, n *catalog.Network) error {
	ctx, cancel := g.quorum.WithLeader(ctx)
	defer cancel()

	err := g.commit(ctx, "remove network "+n.Name, func() (store.Txn, error) {
		services, err := g.leftByServices(ctx, n)
		if err != nil {
			return store.Txn{}, err
		}

		if n.Ingress && !g.routes.inTheWay(n) {
			if err := g.checkNoPorts(ctx); err != nil {
				return store.Txn{}, err
			}
		}

		record, there, err := store.Get(ctx, g.store, catalog.KeyNetwork+n.ID, true)
		if err != nil {
			return store.Txn{}, g.quorum.Explain("remove network "+n.Name, err)
		}
		if !there { // removed by another host
			return store.Txn{}, apierror.NotFound("network %s not found", n.Name)
		}

		txn, users, err := g.leases.Clear(ctx, n)
		if err != nil {
			return store.Txn{}, g.quorum.Explain("remove network "+n.Name, err)
		}

		// Ignore replicas on hosts that are down: no service needs them, and their hosts cannot report their exit.
		users = slices.DeleteFunc(users, func(u leases.Holder) bool { return g.down(u.Node) && g.isReplica(ctx, u) })
		if len(users) > 0 {
			var holders []string
			for _, u := range users {
				holders = append(holders, fmt.Sprintf("name:%q id:%q", u.Name, state.ShortID(u.Endpoint)))
			}
			slices.Sort(holders)
			return store.Txn{}, activeEndpoints(n, slices.Compact(holders)) // a dual-stack endpoint appears twice
		}

		txn.If = append(txn.If, store.Cond{Key: catalog.KeyNetwork + n.ID, Rev: record.Rev}, services)
		txn.Then = append(txn.Then,
			store.Op{Key: catalog.KeyNetwork + n.ID, Delete: true},
			store.Op{Key: catalog.KeyNetworks, Value: []byte(n.ID)})
		return txn, failpoint.Step("network-remove")
	})
	if err != nil {
		return err
	}

	failpoint.Reach("network-removed")
	g.freeGlobal(ctx, n)
	return g.quorum.Synced(ctx)
}

// isReplica reports whether the holder of an address is a task's container.
func (g *Global) isReplica(ctx context.Context, u leases.Holder) bool {
	if object.TaskOf(u.Name) != "" {
		return true
	}

	tasks, _ := object.Tasks(ctx, g.store, false) // after an error, the holder counts as a user's container
	return slices.ContainsFunc(tasks, func(t *object.Task) bool { return t.Node == u.Node && t.Called(u.Name) })
}

// NetworkPrune removes the unused networks that match the filters. It continues after a failure, such as a missing
// leader. As in Swarm, it never removes the ingress network. A network with hubs stays too, because a deploy would
// create it again without them.
func (ns *Networks) NetworkPrune(ctx context.Context, f api.Filters) (network.PruneReport, error) {
	p, err := filters.NewPrune(f)
	if err != nil {
		return network.PruneReport{}, err
	}

	all, err := ns.catalog.All(ctx)
	if err != nil {
		return network.PruneReport{}, err
	}

	var failed []error
	report := network.PruneReport{NetworksDeleted: []string{}}
	for _, n := range all {
		exempt := n.Predefined() || n.Ingress || n.Edge || n.ConfigOnly() || n.Name == ns.gatewayName || len(n.Hubs) > 0
		if exempt || !p.Takes(n.Labels, n.Created) {
			continue
		}
		// These checks use only local data, so skipping a used network needs no leader.
		if len(ns.containers.EndpointsOn(n.ID)) > 0 || ns.Global.hasServices(ctx, n) {
			continue
		}
		switch err := ns.NetworkRemove(ctx, n.ID); {
		case err == nil:
			report.NetworksDeleted = append(report.NetworksDeleted, n.Name)
		case errdefs.IsPermissionDenied(err), errdefs.IsNotFound(err):
			// The network is in use, this host is a worker, or another host has already removed the network.
		default:
			failed = append(failed, err)
		}
	}

	err = errors.Join(failed...)
	if err != nil && len(report.NetworksDeleted) > 0 {
		err = fmt.Errorf("removed %s, and not all others: %w", strings.Join(report.NetworksDeleted, ", "), err)
	}
	return report, err
}
