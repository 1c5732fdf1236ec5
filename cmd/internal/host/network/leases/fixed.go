package leases

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A service may specify a fixed address for its replica. The replica's container requests and takes the address like
// any container with --ip. This file protects the address while no such container exists, or its host is down.

// fixed returns the addresses that services have fixed on a network.
func (l *Leases) fixed(ctx context.Context, n *catalog.Network) map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	pairs, _, _ := l.cfg.LocalStore.Store().Range(ctx, object.KeyService, false) // this host's copy always answers
	for _, p := range pairs {
		var s object.Service
		// This runs at every container start, so decode only the services that can have a fixed address.
		if !bytes.Contains(p.Value, []byte("IPAMConfig")) || json.Unmarshal(p.Value, &s) != nil {
			continue
		}
		for _, a := range s.Options.Addresses[n.Name] {
			out[a] = true
		}
	}
	return out
}

// excludedAddresses returns the addresses of a global network that are never chosen automatically.
func (l *Leases) excludedAddresses(ctx context.Context, n *catalog.Network, addressHistory history) map[netip.Addr]bool {
	out := l.fixed(ctx, n)
	maps.Copy(out, addressHistory.binding)
	maps.Copy(out, requestedOn(n, l.cfg.Containers))

	// Skip the addresses in other hosts' records too. The store and the reserve already account for them, unless a disk
	// was restored to an older state.
	self := l.self()
	for _, r := range l.cfg.Records.Records(n.ID) {
		for _, p := range r.Addresses() {
			if string(r.Owner) != self {
				out[p.Addr()] = true
			}
		}
	}
	return out
}

// CheckFixed refuses a fixed address that a service's replica could not take on a network. own reports whether a
// container name belongs to the service. Another container's static address is accepted, since that container may be
// the replica of a service that was just removed.
func (sl *ServiceLeases) CheckFixed(ctx context.Context, s *object.Service, network string, a netip.Addr, own func(name string) bool) error {
	ctx, cancel := sl.leases.cfg.LocalStore.WithLeader(ctx, cluster.LongLeaderWait)
	defer cancel()

	all, _, err := sl.leases.cfg.Networks.Global(ctx, true)
	if err != nil {
		return sl.leases.cfg.Explain("look up the address "+a.String(), err)
	}

	i := slices.IndexFunc(all, func(n *catalog.Network) bool { return n.Name == network && n.IPAM == "" })
	if i < 0 {
		return nil // each host or an IPAM plugin manages this network's addresses
	}
	if _, err := all[i].Pool(a); err != nil {
		return err
	}

	held, err := sl.leases.readLeasesFromLeader(ctx, all[i].ID)
	if err != nil {
		return sl.leases.cfg.Explain("look up the address "+a.String(), err)
	}
	h := held[a]
	if h.mayPassToReplicaOf(s) {
		return nil
	}
	isAutoAssigned := h.Endpoint != "" && !h.Static
	if h.isVirtualIP() || h.damaged || isAutoAssigned && !own(h.Name) {
		return sl.leases.heldElsewhere(all[i], a, h)
	}
	return sl.leases.readHistory(ctx, all[i]).checkNotKept(all[i], a, s.Spec.Name)
}

// refusal is heldElsewhere for a container that wants to start. If that is a replica, and Reassign would give it the address once the
// other host counts as down, the error says that the address is pending.
func (l *Leases) refusal(n *catalog.Network, a netip.Addr, held, want lease) error {
	err := l.heldElsewhere(n, a, held)
	isReplica := want.Service != "" && want.Endpoint != ""
	if isReplica && !held.isVirtualIP() && (held.reserved() || held.Service == want.Service) {
		return object.AddressPendingError{Err: err}
	}
	return err
}

// Reassign moves the leases of a starting task's fixed and kept addresses away from an earlier replica's host that is
// down. A live host gives the addresses up itself. A host that was only partitioned detects the conflict on its return,
// and hides its endpoint.
func (sl *ServiceLeases) Reassign(ctx context.Context, t *object.Task, earlier func(container, name string) bool) error {
	all, _, err := sl.leases.cfg.Networks.Global(ctx, false)
	if err != nil {
		return err
	}

	for _, n := range all {
		for _, a := range slices.Concat(t.Options.Addresses[n.Name], t.Addresses[n.ID]) {
			h, held := sl.leases.knownAt(ctx, n.ID, a)
			if !held || h.isVirtualIP() || h.Node == t.Node || sl.leases.alive(h.Node) {
				continue
			}
			if !h.reserved() && !earlier(h.Container, h.Name) { // no host assigns such an address from its reserve
				continue
			}

			value, err := json.Marshal(heir{t.Node, t.Status.Container, t.ContainerName(), t.Name}.lease())
			if err != nil {
				return err
			}

			key := addressKey(n.ID, a)
			txn := store.Txn{If: []store.Cond{{Key: key, Rev: h.rev}}, Then: []store.Op{{Key: key, Value: value}}}
			if _, err := sl.leases.cfg.LocalStore.Store().Txn(ctx, txn); err != nil {
				return fmt.Errorf("take the address %s on network %s from %s: %w", a, n.Name, sl.leases.nodeName(h.Node), err)
			}
		}
	}
	return nil
}
