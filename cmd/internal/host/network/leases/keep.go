package leases

import (
	"context"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

// A kept address is an IP address that the store reserves for one replica, so that each new container of the replica
// gets the same address. While the service exists, the reservation is binding: no other service may have the address. A
// fixed address is one that the user has chosen. A lease records who has an address at the moment.

// Keep returns the addresses that a replica keeps on its task's overlays, by network ID. The first call chooses the
// addresses, and prefers the task's current ones. The replica's containers then request them like fixed addresses.
func (sl *ServiceLeases) Keep(ctx context.Context, replica object.Replica, t *object.Task) (map[string][]netip.Addr, error) {
	networks, _, err := sl.leases.cfg.Networks.Global(ctx, store.ReadLocal)
	if err != nil {
		return nil, err
	}

	addresses := map[string][]netip.Addr{}
	for _, attachment := range t.Spec.Networks {
		n, err := catalog.Pick(networks, attachment.Target)
		if err != nil || n.Driver != netdriver.TypeOverlay || n.IPAM != "" {
			continue // the addresses are assigned by each host, or by a plugin
		}

		for _, pool := range ipam.Pools(n.Subnets) {
			// A replica with a fixed address in this IP family needs no kept one.
			if slices.ContainsFunc(t.Options.Addresses[n.Name], func(fixed netip.Addr) bool { return fixed.Is6() == pool.Is6() }) {
				continue
			}

			kept := object.KeptAddress{Replica: replica, Network: n.Name, NetworkID: n.ID, ServiceID: t.Service}
			_, err := store.Update(ctx, sl.leases.cfg.LocalStore.Store(), func() (store.Txn, error) { return sl.planKeep(ctx, n, pool, t, &kept) })
			if err != nil {
				return addresses, err
			}
			addresses[n.ID] = append(addresses[n.ID], kept.Address)
		}
	}
	return addresses, nil
}

// planKeep fills in kept.Address, and returns the transaction that makes it binding, unless it is so already.
func (sl *ServiceLeases) planKeep(
	ctx context.Context, n *catalog.Network, pool ipam.Pool, t *object.Task, kept *object.KeptAddress,
) (store.Txn, error) {
	leases, err := sl.leases.readLeasesFromLeader(ctx, n.ID)
	if err != nil {
		return store.Txn{}, err
	}
	addressHistory := sl.leases.readHistory(ctx, n)
	fixed := sl.leases.fixed(ctx, n)

	keptBefore, _ := addressHistory.addressOf(kept.Replica, pool)
	// The candidates are the replica's own addresses, so a container of its service may well be using one: usually the
	// replica's current or previous container.
	isAvailable := func(a netip.Addr) bool {
		isUnused := leases[a].reserved() // no container has it, although a host may hold it in its reserve of spare addresses
		isKeptForAnother := addressHistory.binding[a] && a != keptBefore
		isOfSameService := !leases[a].isVirtualIP() && leases[a].Service == t.Name
		return pool.Assigns(a) && !fixed[a] && !isKeptForAnother && (isUnused || isOfSameService)
	}

	// Prefer the address that was kept before, then the task's current one, and only then choose a free one.
	candidates := append([]netip.Addr{keptBefore}, reportedAddresses(t, n.ID)...)
	if i := slices.IndexFunc(candidates, isAvailable); i >= 0 {
		kept.Address = candidates[i]
	} else {
		excluded := sl.leases.excludedAddresses(ctx, n, addressHistory)
		if kept.Address, err = sl.leases.chooseFreeAddress(n, pool, leases, excluded, addressHistory); err != nil {
			return store.Txn{}, exhausted(n, pool, sl.leases.describeHolders(pool, leases))
		}
	}

	a := kept.Address
	kept.Rev = addressHistory.kept[a].Rev
	if *kept == addressHistory.kept[a] {
		return store.Txn{}, nil
	}
	// Store the reservation only if the address's lease is unchanged. A concurrent attempt to lease the free address
	// requires in turn that its reservation is unchanged, so only one of the two commits.
	return store.Txn{If: []store.Cond{{Key: addressKey(n.ID, a), Rev: leases[a].rev}}, Then: addressHistory.keep(*kept)}, nil
}

func reportedAddresses(t *object.Task, networkID string) (addresses []netip.Addr) {
	for _, attached := range t.Status.Networks {
		for _, text := range attached.Addresses {
			if prefix, err := netip.ParsePrefix(text); err == nil && attached.Network == networkID {
				addresses = append(addresses, prefix.Addr())
			}
		}
	}
	return addresses
}

// keptError refuses an address that will not become free, so that there is no use in queueing for it.
type keptError struct{ error }

func (e keptError) Unwrap() error { return e.error }

// checkNotKept refuses an address that a replica of another service keeps. service is a name, or "" for a plain container.
func (h history) checkNotKept(n *catalog.Network, a netip.Addr, service string) error {
	if kept := h.kept[a]; h.binding[a] && kept.Service != service {
		return keptError{apierror.Forbidden("Address already in use: %s on network %s is kept for the replica %s; choose another", a, n.Name, kept.Replica)}
	}
	return nil
}
