package leases

import (
	"cmp"
	"context"
	"encoding/json"
	"net/netip"
	"path"
	"slices"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/ipam"
)

// A lease is the store's record of who has an IP address now. When a replica's lease ends, the address is recorded as
// freed. A kept address is reserved for one replica across its containers, or is the virtual IP of a removed service.
// The reservation is binding, which means that no other service may have the address, while the replica's service
// exists. Otherwise it is only a preference.

// Clients cache addresses: nginx until it is reloaded, and a Redis Cluster forever. So the store records former
// holders. An address that a replica has freed is not reused soon. A kept address goes to somebody else only if its
// reservation is not binding and no other address is left.

const (
	keyFreed = keyspace.FreedPrefix // <network>/<ip>

	// maxFreed is how many freed addresses of a pool are held back from reuse. It bounds their keys in a large subnet.
	maxFreed = 256
	// maxRemembered is how many addresses stay kept on networks that were removed.
	maxRemembered = 1024
)

// history holds the freed and the kept addresses of one network.
type history struct {
	freed   map[netip.Addr]store.Revision // the store's revision when the address was freed, which gives its age
	kept    map[netip.Addr]object.KeptAddress
	binding map[netip.Addr]bool // the kept addresses of replicas whose service exists
}

// readHistory reads this host's copy of the store, which always answers. That copy is up to date after a read from the leader.
func (l *Leases) readHistory(ctx context.Context, n *catalog.Network) history {
	st := l.cfg.LocalStore.Store()
	h := history{freed: map[netip.Addr]store.Revision{}, kept: map[netip.Addr]object.KeptAddress{}, binding: map[netip.Addr]bool{}}

	pairs, _, _ := st.Range(ctx, keyFreed+n.ID+"/", store.ReadLocal)
	for _, p := range pairs {
		if a, err := netip.ParseAddr(path.Base(p.Key)); err == nil {
			h.freed[a] = p.Rev
		}
	}

	all, _ := object.KeptAddresses(ctx, st, object.KeptAddressesOn(n.Name), store.ReadLocal)
	for _, kept := range all {
		h.kept[kept.Address] = kept
		// The reservation is not binding for a virtual IP, for an earlier network of the same name, or for a global
		// service's replica whose host (kept.Global) has left the cluster.
		if kept.ServiceID == "" || kept.NetworkID != n.ID || kept.Global != "" && !l.isMember(kept.Global) {
			continue
		}
		if _, exists, _ := store.Get(ctx, st, object.KeyService+kept.ServiceID, store.ReadLocal); exists {
			h.binding[kept.Address] = true
		}
	}
	return h
}

// choose returns the free address that a client is least likely to remember: the lowest without a history, or else the
// one freed longest ago, or as a last resort the one kept longest ago. It does not check h.binding: used must be true
// for those addresses, so that they are never given away. Callers get them from Leases.excludedAddresses.
func (h history) choose(pool ipam.Pool, used func(netip.Addr) bool) (netip.Addr, error) {
	isFree := func(a netip.Addr) bool { return !used(a) && pool.Assigns(a) }

	var freed, kept []netip.Addr
	for a := range h.freed {
		if h.kept[a].Rev == 0 && isFree(a) {
			freed = append(freed, a)
		}
	}
	for a := range h.kept {
		if isFree(a) {
			kept = append(kept, a)
		}
	}
	// Addresses that are not kept have revision 0 in h.kept, so they sort before all kept addresses.
	byAge := func(a, b netip.Addr) int {
		return cmp.Or(cmp.Compare(h.kept[a].Rev, h.kept[b].Rev), cmp.Compare(h.freed[a], h.freed[b]), a.Compare(b))
	}

	unknown, err := pool.Lowest(func(a netip.Addr) bool { return used(a) || h.freed[a] != 0 || h.kept[a].Rev != 0 })
	// Take an address without a history, unless there is none or maxFreed addresses are held back already. If there is
	// no address to reuse either, err says that the pool is exhausted.
	if err == nil && len(freed) < maxFreed || len(freed)+len(kept) == 0 {
		return unknown, err
	}
	return slices.MinFunc(append(freed, kept...), byAge), nil
}

// addressOf returns the address of a pool that is kept for a replica or a service.
func (h history) addressOf(owner object.Replica, pool ipam.Pool) (netip.Addr, bool) {
	for a, kept := range h.kept {
		if kept.Replica == owner && pool.Assigns(a) {
			return a, true
		}
	}
	return netip.Addr{}, false
}

// unchanged returns the condition that an address has not been kept for anybody since h was read.
func (h history) unchanged(n *catalog.Network, a netip.Addr) store.Cond {
	return store.Cond{Key: object.KeptAddressesOn(n.Name) + a.String(), Rev: h.kept[a].Rev}
}

// keep returns the writes that store a kept address, and delete its owner's other kept addresses of the same family.
func (h history) keep(kept object.KeptAddress) []store.Op {
	value, _ := json.Marshal(kept) // names and addresses always encode
	ops := []store.Op{{Key: kept.Key(), Value: value}}
	for a, old := range h.kept {
		if old.Replica == kept.Replica && a != kept.Address && a.Is4() == kept.Address.Is4() {
			ops = append(ops, store.Op{Key: old.Key(), Delete: true})
		}
	}
	return ops
}

// remember returns the writes that add an ended lease to the history. A replica's address is recorded as freed, and a
// service's virtual IP as kept. Other containers' addresses are not recorded.
func (l *Leases) remember(ctx context.Context, networkID string, a netip.Addr, ended lease) []store.Op {
	isPlainContainer := ended.Service == "" && !ended.isVirtualIP()
	if isPlainContainer {
		return nil
	}

	all, _, _ := l.cfg.Networks.Global(ctx, store.ReadLocal)
	n, err := catalog.Pick(all, networkID)
	switch {
	case err != nil || n.IPAM != "": // the network is gone, or a plugin assigns its addresses
		return nil
	case !ended.isVirtualIP():
		return []store.Op{{Key: keyFreed + n.ID + "/" + a.String(), Value: []byte(ended.Service)}}
	}
	return l.readHistory(ctx, n).keep(object.KeptAddress{Replica: object.Replica{Service: ended.Name}, Network: n.Name, NetworkID: n.ID, Address: a})
}

// forgetNetwork returns the history's deletions for a network that is being removed. Its kept addresses stay, because
// redeploying a project creates a network of the same name. Of the kept addresses on networks removed earlier, only the
// newest maxRemembered stay.
func (l *Leases) forgetNetwork(ctx context.Context, n *catalog.Network) ([]store.Op, error) {
	st := l.cfg.LocalStore.Store()
	freed, _, freedErr := st.Range(ctx, keyFreed+n.ID+"/", store.ReadLocal)
	kept, keptErr := object.KeptAddresses(ctx, st, object.KeyKeptAddress, store.ReadLocal)
	networks, _, networksErr := l.cfg.Networks.Global(ctx, store.ReadLocal)
	if err := cmp.Or(freedErr, keptErr, networksErr); err != nil {
		return nil, err
	}

	var ops []store.Op
	for _, p := range freed {
		ops = append(ops, store.Op{Key: p.Key, Delete: true})
	}

	kept = slices.DeleteFunc(kept, func(k object.KeptAddress) bool {
		return slices.ContainsFunc(networks, func(n *catalog.Network) bool { return n.Name == k.Network })
	})
	slices.SortFunc(kept, func(a, b object.KeptAddress) int { return cmp.Compare(a.Rev, b.Rev) })
	for _, oldest := range kept[:max(len(kept)-maxRemembered, 0)] {
		ops = append(ops, store.Op{Key: oldest.Key(), Delete: true})
	}
	return ops, nil
}
