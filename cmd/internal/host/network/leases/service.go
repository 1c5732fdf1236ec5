package leases

import (
	"cmp"
	"context"
	"encoding/json"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/ipam"
)

// ServiceLeases is the leader's part: it gives services their virtual IPs, and replicas their fixed and kept addresses.
type ServiceLeases struct{ leases *Leases }

// NewServiceLeases returns a ServiceLeases.
func NewServiceLeases(l *Leases) *ServiceLeases { return &ServiceLeases{leases: l} }

// serviceLease returns a service's lease. It names no host, so no host frees or yields the address.
func serviceLease(serviceID, name string) lease {
	return lease{Endpoint: serviceID, Container: serviceID, Name: name}
}

// isVirtualIP reports whether the address belongs to a service as a whole, and not to a container.
func (l lease) isVirtualIP() bool { return l.Node == "" && l.Endpoint != "" }

// ServiceAddresses returns a service's virtual IP for each IP family of a network, IPv4 first. It prefers the current
// address, then the address of a removed service of the same name, then a free address.
//
// The caller commits take together with the service, so a failed create leaks no address. Current leases are rewritten,
// so that a concurrent attempt to free them fails.
func (sl *ServiceLeases) ServiceAddresses(ctx context.Context, networkID string, s *object.Service) (out []netip.Prefix, take store.Txn, err error) {
	serviceID, name := s.ID, s.Spec.Name
	if serviceID == "" {
		return nil, take, apierror.Invalid("an address for no service")
	}

	ctx, cancel := sl.leases.cfg.LocalStore.WithLeader(ctx, cluster.LongLeaderWait)
	defer cancel()

	all, _, err := sl.leases.cfg.Networks.Global(ctx, true)
	if err != nil {
		return nil, take, sl.leases.cfg.Explain("take an address for service "+name, err)
	}

	i := slices.IndexFunc(all, func(n *catalog.Network) bool { return n.ID == networkID })
	if i < 0 {
		return nil, take, apierror.NotFound("network %s not found", networkID)
	}

	n := all[i]
	if n.IPAM != "" {
		return nil, take, apierror.New(errdefs.ErrNotImplemented, "network %s has its addresses from plugin %s, "+
			"which has none for services: use --endpoint-mode dnsrr", n.Name, n.IPAM)
	}

	held, err := sl.leases.readLeasesFromLeader(ctx, n.ID)
	if err != nil {
		return nil, take, sl.leases.cfg.Explain("take an address for service "+name, err)
	}

	for _, a := range s.Addresses(n.ID) {
		if h := held[a]; h.damaged { // it is written anew below
			held[a] = lease{Endpoint: serviceID, rev: h.rev}
		}
	}

	addressHistory := sl.leases.readHistory(ctx, n)
	excluded := sl.leases.excludedAddresses(ctx, n, addressHistory)
	take.If = []store.Cond{n.Unchanged()}
	fixed := s.Options.Addresses[n.Name]
	for _, a := range fixed {
		excluded[a] = true // the store does not have this spec yet
		if held[a].mayPassToReplicaOf(s) {
			take.If = append(take.If, store.Cond{Key: addressKey(n.ID, a), Rev: held[a].rev})
			take.Then = append(take.Then, passToReplica(n, a, s, addressHistory)...)
		}
	}

	for _, pool := range ipam.Pools(n.Subnets) {
		a, has := addressOf(held, pool, serviceID)
		has = has && !slices.Contains(fixed, a)
		if !has {
			a, has = sl.formerAddress(ctx, held, addressHistory, pool, name)
			has = has && !excluded[a]
		}
		if !has {
			a, err = sl.leases.chooseFreeAddress(n, pool, held, excluded, addressHistory)
		}
		if err != nil {
			if a, err = sl.fromReserves(ctx, n, pool, held, addressHistory, serviceLease(serviceID, name)); err != nil {
				return nil, take, err
			}
		}

		value, err := json.Marshal(serviceLease(serviceID, name))
		if err != nil {
			return nil, take, err
		}
		take.If = append(take.If, store.Cond{Key: addressKey(n.ID, a), Rev: held[a].rev}, addressHistory.unchanged(n, a))
		take.Then = append(take.Then, store.Op{Key: addressKey(n.ID, a), Value: value})
		subnet, _ := pool.Holding(a)
		out = append(out, netip.PrefixFrom(a, subnet.Prefix.Bits()))
	}
	return out, take, nil
}

// mayPassToReplicaOf reports whether the address is the virtual IP of a compose service with the name of s. That name resolves to the
// replica's fixed address, so a user can fix the address that the name has. The service then gets another virtual IP.
func (l lease) mayPassToReplicaOf(s *object.Service) bool {
	return l.isVirtualIP() && l.Name == s.Spec.Name && s.Rules().OwnNames
}

// passToReplica returns the writes that free a virtual IP. The replica keeps the address, so that the name has it after a rollback too.
func passToReplica(n *catalog.Network, a netip.Addr, s *object.Service, addressHistory history) []store.Op {
	ops := []store.Op{{Key: addressKey(n.ID, a), Delete: true}}
	replica := object.Replica{Service: s.Spec.Name, Slot: 1}
	return append(ops, addressHistory.keep(object.KeptAddress{Replica: replica, Network: n.Name, NetworkID: n.ID, ServiceID: s.ID, Address: a})...)
}

// fromReserves takes an address for a service from a live host's reserve, largest reserve first, and updates held. Only
// the reserve's host can commit that change, so the lease is written before the service. The leader frees the lease if
// the service is never created.
func (sl *ServiceLeases) fromReserves(
	ctx context.Context, n *catalog.Network, pool ipam.Pool, held map[netip.Addr]lease, addressHistory history, want lease,
) (netip.Addr, error) {
	var spare []netip.Addr
	size := map[string]int{}
	for a, h := range held {
		if _, in := pool.Holding(a); in && h.reserved() && sl.leases.alive(h.Node) && !addressHistory.binding[a] {
			spare = append(spare, a)
			size[h.Node]++
		}
	}
	slices.SortFunc(spare, func(a, b netip.Addr) int { return cmp.Or(size[held[b].Node]-size[held[a].Node], a.Compare(b)) })

	for _, a := range spare {
		if sl.leases.claim(ctx, n, a, want, held[a], addressHistory) != nil {
			continue // its host has just used it
		}
		if now, ok := sl.leases.knownAt(ctx, n.ID, a); ok && now.same(want) {
			held[a] = now
			return a, nil
		}
	}
	return netip.Addr{}, exhausted(n, pool, sl.leases.describeHolders(pool, held))
}

// addressOf finds a service's address in a pool.
func addressOf(held map[netip.Addr]lease, pool ipam.Pool, serviceID string) (netip.Addr, bool) {
	for a, h := range held {
		if _, in := pool.Holding(a); in && h.isVirtualIP() && h.Endpoint == serviceID {
			return a, true
		}
	}
	return netip.Addr{}, false
}

// formerAddress finds the address that a removed service of the same name has had in a pool, unless somebody else has it now.
func (sl *ServiceLeases) formerAddress(
	ctx context.Context, held map[netip.Addr]lease, addressHistory history, pool ipam.Pool, name string,
) (netip.Addr, bool) {
	for a, h := range held {
		if !h.isVirtualIP() || h.Name != name || !pool.Assigns(a) {
			continue
		}
		if _, exists, err := store.Get(ctx, sl.leases.cfg.LocalStore.Store(), object.KeyService+h.Endpoint, store.ReadFromLeader); err == nil && !exists {
			return a, true // the leader has yet to free it
		}
	}

	a, isKept := addressHistory.addressOf(object.Replica{Service: name}, pool)
	_, isHeld := held[a]
	return a, isKept && !isHeld
}

// FreeServiceAddresses frees the virtual IPs that services no longer use.
// uses is called after the leases are read, so its answer is the newer one.
func (sl *ServiceLeases) FreeServiceAddresses(ctx context.Context, uses func(networkID, serviceID string) bool) error {
	ctx, cancel := sl.leases.cfg.LocalStore.WithLeader(ctx, cluster.LongLeaderWait)
	defer cancel()

	pairs, _, err := sl.leases.cfg.LocalStore.Store().Range(ctx, keyAddress, false)
	if err != nil {
		return err
	}

	for _, p := range pairs {
		h := readLease(p)
		networkID, a, err := parseAddressKey(p.Key)
		if err != nil || !h.isVirtualIP() || uses(networkID, h.Endpoint) {
			continue
		}

		ends := func(now lease) (lease, bool) {
			same := now.rev == h.rev
			now.Endpoint = ""
			return now, same
		}
		if err := sl.leases.change(ctx, networkID, a, ends); err != nil {
			return sl.leases.cfg.Explain("free the address "+a.String()+" of service "+h.Name, err)
		}
	}
	return nil
}
