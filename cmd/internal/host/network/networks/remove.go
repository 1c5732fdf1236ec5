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
	n, err := ns.cfg.Catalog.Find(ctx, ref)
	if u := (*catalog.Unconfirmed)(nil); errors.As(err, &u) {
		return u.Cause // a "not found" would pass for success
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
		err = ns.removeConfig(n)
	case n.PerHost():
		err = ns.removePerHost(ctx, n)
	case n.Global():
		err = ns.removeGlobal(ctx, n)
	case ns.usesPlugins(n):
		err = ns.removeWithPlugins(ctx, n)
	default:
		err = ns.removeLocal(ctx, n)
	}
	if err != nil {
		return err
	}

	ns.Event(n, events.ActionDestroy)
	return nil
}

// inTransition describes an endpoint that is in the kernel but in no container's status.
const inTransition = "of a container that starts or stops just now"

func activeEndpoints(n *catalog.Network, holders []string) error {
	return apierror.Forbidden("error while removing network: network %s has active endpoints (%s)", n.Name, strings.Join(holders, ", "))
}

func (ns *Networks) removeLocal(ctx context.Context, n *catalog.Network) error {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if err := ns.checkUnused(n); err != nil {
		return err
	}
	if n.CNI() && len(ns.attached[n.ID]) > 0 {
		return activeEndpoints(n, []string{inTransition})
	}
	if err := errors.Join(failpoint.Step("network-unmake"), ns.Driver(n).Remove(ctx, n.ForDriver())); err != nil {
		return fmt.Errorf("remove network %s: %w", n.Name, err)
	}
	failpoint.Reach("network-unmade")
	return ns.forget(n)
}

// checkUnused refuses a local network that has endpoints.
func (ns *Networks) checkUnused(n *catalog.Network) error {
	var holders []string
	for _, use := range ns.cfg.Containers.EndpointsOn(n.ID) {
		holders = append(holders, fmt.Sprintf("name:%q id:%q", use.Name, state.ShortID(use.Endpoint.ID)))
	}
	if len(holders) > 0 {
		return activeEndpoints(n, holders)
	}
	return nil
}

// forget removes a local network's record and its leases.
func (ns *Networks) forget(n *catalog.Network) error {
	if err := ns.cfg.Catalog.Forget(n); err != nil {
		return err
	}
	ns.cfg.Leases.Forget(n)
	return nil
}

func (ns *Networks) removeGlobal(ctx context.Context, n *catalog.Network) error {
	ctx, cancel := ns.cfg.Quorum.WithLeader(ctx)
	defer cancel()

	err := ns.commit(ctx, "remove network "+n.Name, func() (store.Txn, error) {
		services, err := ns.leftByServices(ctx, n)
		if err != nil {
			return store.Txn{}, err
		}

		if n.Ingress && !ns.inTheWay(n) {
			if err := ns.checkNoPorts(ctx); err != nil {
				return store.Txn{}, err
			}
		}

		record, there, err := store.Get(ctx, ns.cfg.Store, catalog.KeyNetwork+n.ID, true)
		if err != nil {
			return store.Txn{}, ns.cfg.Quorum.Explain("remove network "+n.Name, err)
		}
		if !there { // removed by another host
			return store.Txn{}, apierror.NotFound("network %s not found", n.Name)
		}

		txn, users, err := ns.cfg.Leases.Clear(ctx, n)
		if err != nil {
			return store.Txn{}, ns.cfg.Quorum.Explain("remove network "+n.Name, err)
		}

		// No service wants the replicas that are left, and their hosts cannot say that they have ended.
		users = slices.DeleteFunc(users, func(u leases.Holder) bool { return ns.down(u.Node) && ns.isReplica(ctx, u) })
		if len(users) > 0 {
			var holders []string
			for _, u := range users {
				holders = append(holders, fmt.Sprintf("name:%q id:%q", u.Name, state.ShortID(u.Endpoint)))
			}
			slices.Sort(holders)
			return store.Txn{}, activeEndpoints(n, slices.Compact(holders)) // one with IPv6 holds two addresses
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
	ns.freeGlobal(ctx, n)
	return ns.cfg.Quorum.Synced(ctx)
}

// isReplica reports whether the holder of an address is a task's container.
func (ns *Networks) isReplica(ctx context.Context, u leases.Holder) bool {
	if object.TaskOf(u.Name) != "" {
		return true
	}

	tasks, _ := object.Tasks(ctx, ns.cfg.Store, false) // without them it counts as a user's
	return slices.ContainsFunc(tasks, func(t *object.Task) bool { return t.Node == u.Node && t.Called(u.Name) })
}

// NetworkPrune removes the unused networks that match the filters. A failure, such as a missing leader, does not stop the
// others' removal. As in Swarm, the ingress network goes only if it is named.
func (ns *Networks) NetworkPrune(ctx context.Context, f api.Filters) (network.PruneReport, error) {
	p, err := filters.NewPrune(f)
	if err != nil {
		return network.PruneReport{}, err
	}

	all, err := ns.cfg.Catalog.All(ctx)
	if err != nil {
		return network.PruneReport{}, err
	}

	var failed []error
	report := network.PruneReport{NetworksDeleted: []string{}}
	for _, n := range all {
		if n.Predefined() || n.Ingress || n.Edge || n.ConfigOnly() || n.Name == ns.cfg.Defaults.GatewayBridge || !p.Takes(n.Labels, n.Created) {
			continue
		}
		if len(ns.cfg.Containers.EndpointsOn(n.ID)) > 0 || ns.hasServices(ctx, n) { // known locally, so no leader is needed
			continue
		}
		switch err := ns.NetworkRemove(ctx, n.ID); {
		case err == nil:
			report.NetworksDeleted = append(report.NetworksDeleted, n.Name)
		case errdefs.IsPermissionDenied(err), errdefs.IsNotFound(err): // used, not a worker's to remove, or another host was faster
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
