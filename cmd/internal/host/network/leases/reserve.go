package leases

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver/ipam"
)

// reserve is this host's persistent list of the addresses that it may assign without the cluster's leader. The list
// holds free addresses, addresses assigned while there was no leader, and addresses requested by stopped containers.
type reserve struct {
	mu    sync.Mutex
	state *state.DB
	nets  map[string]*reserveNet // by network ID; without addresses: the network is known, and nothing set aside
}

// reserveNet is the list of one network.
type reserveNet struct {
	Node  string               `json:"node"`            // the owner: a host gets a new node ID when it leaves a cluster
	Addrs map[netip.Addr]lease `json:"addrs,omitempty"` // an empty lease: free; with a container alone: requested
}

// openReserve reads the lists. A damaged one counts as empty, and Reconcile fills it again. It must not count as missing, or
// adoptReserve would believe a local store that lags.
func openReserve(cfg Config) (*reserve, error) {
	r := &reserve{state: cfg.State, nets: map[string]*reserveNet{}}
	err := cfg.State.EachKey(state.Reserves, func(id string, b []byte) error {
		n := &reserveNet{}
		if err := json.Unmarshal(b, n); err != nil {
			cfg.Log.Warn("this host's reserve is damaged, and empty until there is a leader", "network", id, "err", err)
			n = &reserveNet{Node: string(cfg.Cluster.Self().ID)}
		}
		r.nets[id] = n
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read this host's reserves: %w", err)
	}
	return r, nil
}

// of returns the list of a network; nil if there is none of this node. r.mu must be held.
func (r *reserve) of(node, networkID string) *reserveNet {
	if n := r.nets[networkID]; n != nil && n.Node == node {
		return n
	}
	return nil
}

// list returns a copy of a network's list. ok is false if this node never had one.
func (r *reserve) list(node, networkID string) (addrs map[netip.Addr]lease, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.of(node, networkID)
	if n == nil {
		return nil, false
	}
	return maps.Clone(n.Addrs), true
}

// change applies fn to a copy of a network's list. It saves the copy first, so that a removed address cannot return
// after a crash.
func (r *reserve) change(node, networkID string, fn func(addrs map[netip.Addr]lease)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changeLocked(node, networkID, fn)
}

func (r *reserve) changeLocked(node, networkID string, fn func(addrs map[netip.Addr]lease)) error {
	next := &reserveNet{Node: node, Addrs: map[netip.Addr]lease{}}
	old := r.of(node, networkID)
	if old != nil {
		maps.Copy(next.Addrs, old.Addrs)
	}
	fn(next.Addrs)
	if old != nil && maps.Equal(old.Addrs, next.Addrs) {
		return nil
	}

	if err := r.state.Put(state.Reserves, networkID, next); err != nil {
		return fmt.Errorf("keep this host's reserve: %w", err)
	}
	r.nets[networkID] = next
	return nil
}

// forget drops the lists of networks that were removed.
func (r *reserve) forget(known func(node, networkID string) bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, n := range r.nets {
		if known(n.Node, id) {
			continue
		}
		if err := r.state.Delete(state.Reserves, id); err != nil {
			return fmt.Errorf("forget the reserve of a removed network: %w", err)
		}
		delete(r.nets, id)
	}
	return nil
}

// take assigns a listed address of a pool to want: asked if that is valid, or else the lowest address that is free and
// not requested. ok is false if there is no such address.
func (r *reserve) take(
	networkID string, pool ipam.Pool, asked netip.Addr, requested map[netip.Addr]bool, want lease,
) (a netip.Addr, ok bool, err error) {
	err = r.change(want.Node, networkID, func(addrs map[netip.Addr]lease) {
		for _, one := range slices.SortedFunc(maps.Keys(addrs), netip.Addr.Compare) {
			holder := addrs[one]
			if _, in := pool.Holding(one); !in {
				continue
			}
			isUsable := holder.reserved() && !requested[one]
			if asked.IsValid() {
				isUsable = one == asked && holder.canPassTo(want)
			}
			if !isUsable {
				continue
			}
			addrs[one] = want
			a, ok = one, true
			return
		}
	})
	return a, ok && err == nil, err
}

// claim passes an address of this host to a container, or returns the local container that uses it.
// If the list has no entry, the key's lease names the holder.
func (r *reserve) claim(networkID string, a netip.Addr, key, want lease) (holder lease, ok bool) {
	err := r.change(want.Node, networkID, func(addrs map[netip.Addr]lease) {
		now, listed := addrs[a]
		if !listed {
			now = key
		}
		if holder, ok = now, now.canPassTo(want); ok && listed {
			addrs[a] = want
		}
	})
	return holder, ok && err == nil
}

// strike removes an address from the list. It reports false if the entry has changed since it was seen; the key must
// then stay.
func (r *reserve) strike(node, networkID string, a netip.Addr, seen lease) bool {
	same := false
	err := r.change(node, networkID, func(addrs map[netip.Addr]lease) {
		now, listed := addrs[a]
		if same = !listed || now == seen; same {
			delete(addrs, a)
		}
	})
	return same && err == nil
}

// removeUnlessUsed removes an address from the list, and reports false if a container uses the address. It must precede
// the deletion of the address's key, or both this host and the cluster could assign the address.
func (r *reserve) removeUnlessUsed(node, networkID string, a netip.Addr) bool {
	list, _ := r.list(node, networkID)
	if _, listed := list[a]; !listed {
		return true
	}

	free := true
	err := r.change(node, networkID, func(addrs map[netip.Addr]lease) {
		if free = addrs[a].Endpoint == ""; free {
			delete(addrs, a)
		}
	})
	return free && err == nil
}

// yield removes an address from the list so that another host can take it. It reports false if the address is not
// listed, or a local container uses it.
func (r *reserve) yield(node, networkID string, a netip.Addr) bool {
	free := false
	err := r.change(node, networkID, func(addrs map[netip.Addr]lease) {
		now, listed := addrs[a]
		if free = listed && now.Endpoint == ""; free {
			delete(addrs, a)
		}
	})
	return free && err == nil
}

// giveBack ends an endpoint's or a container's use of a listed address. ok is false if the list has no such use, or if
// giveBack has removed the address because the store can be updated at once.
func (r *reserve) giveBack(node, networkID string, a netip.Addr, noLeader bool, end ending) (ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	n := r.of(node, networkID)
	if n == nil || n.Addrs[a].reserved() {
		return false
	}

	now := n.Addrs[a]
	next, concerned := end.apply(now)
	if !concerned {
		return false
	}

	free := !next.Static && next.Endpoint == ""
	if free {
		next = lease{}
	}

	err := r.changeLocked(node, networkID, func(addrs map[netip.Addr]lease) {
		if free && now.Endpoint == "" && !noLeader {
			delete(addrs, a)
			return
		}
		addrs[a], ok = next, true
	})
	return ok && err == nil
}

// takeReserved assigns an address from this host's reserve.
func (l *Leases) takeReserved(ctx context.Context, n *catalog.Network, pool ipam.Pool, asked netip.Addr, want lease) (netip.Addr, bool) {
	l.adoptReserve(ctx, n.ID, want.Node)
	a, ok, err := l.reserve.take(n.ID, pool, asked, l.excludedAddresses(ctx, n, l.readHistory(ctx, n)), want)
	if err != nil {
		l.cfg.Log.Error("use this host's reserve", "network", n.Name, "err", err)
	}
	if ok {
		l.cfg.Log.Info("gave an address out of this host's reserve", "network", n.Name, "address", a, "container", want.Container)
		l.Wake()
	}
	return a, ok
}

// returnReserved puts an address back on the list, and reports false if the store must be updated at once.
// An endpoint's address from the store is listed too if its container still requests it, or if there is no leader. That is safe
// because the key names the endpoint, so no delete has been sent.
func (l *Leases) returnReserved(ctx context.Context, networkID string, a netip.Addr, noLeader bool, end ending) bool {
	node := l.self()
	if l.reserve.giveBack(node, networkID, a, noLeader, end) {
		l.Wake()
		return true
	}

	if end.endpoint == "" { // the container may have dropped the same request before, and that delete may still arrive
		return false
	}

	h, ok := l.knownAt(ctx, networkID, a)
	if !ok || h.Node != node {
		return false
	}
	next, concerned := end.apply(h)
	if !concerned || !noLeader && !next.Static {
		return false
	}
	if next = next.bare(); !next.Static {
		next = lease{}
	}

	l.adoptReserve(ctx, networkID, node)
	err := l.reserve.change(node, networkID, func(addrs map[netip.Addr]lease) {
		if _, listed := addrs[a]; !listed {
			addrs[a] = next
		}
	})
	return err == nil && noLeader
}

// Yield runs another host's transaction that takes reserved or requested addresses of this one. Reconcile refills the
// reserve.
func (l *Leases) Yield(ctx context.Context, t store.Txn) (store.Revision, error) {
	node := l.self()
	defer l.Wake()

	for _, c := range t.If {
		if !strings.HasPrefix(c.Key, keyAddress) {
			continue
		}
		networkID, a, err := parseAddressKey(c.Key)
		if err != nil {
			return 0, apierror.Invalid("%s is no address: %v", c.Key, err)
		}
		l.adoptReserve(ctx, networkID, node)
		if !l.reserve.yield(node, networkID, a) {
			return 0, apierror.Forbidden("%s is in use on %s", a, l.cfg.NodeName)
		}
	}

	return l.cfg.LocalStore.Store().Txn(ctx, t)
}

// noteAsked updates the list after the store has granted a static address.
// An endpoint's address leaves the list. A mere request joins it, unless the lease has changed again.
func (l *Leases) noteAsked(ctx context.Context, networkID string, a netip.Addr, want lease) {
	err := l.reserve.change(want.Node, networkID, func(addrs map[netip.Addr]lease) {
		now, listed := addrs[a]
		switch {
		case want.Endpoint != "" && listed && now.same(want):
			delete(addrs, a)
		case want.Endpoint == "" && !listed && l.holds(ctx, networkID, a, want):
			addrs[a] = want.bare()
		}
	})
	if err != nil {
		l.cfg.Log.Error("save a requested address", "network", networkID, "address", a, "err", err)
		l.Wake()
	}
}

// holds reports whether want is still an address's lease in the local store, which has all of this host's own writes.
func (l *Leases) holds(ctx context.Context, networkID string, a netip.Addr, want lease) bool {
	h, ok := l.knownAt(ctx, networkID, a)
	return ok && h.same(want)
}

// adoptReserve builds the list from the store, the first time that this host sees a network.
// Only then can it trust its local store, because it has not yet given any reserved address back.
func (l *Leases) adoptReserve(ctx context.Context, networkID, node string) {
	if _, known := l.reserve.list(node, networkID); known {
		return
	}
	held, err := l.known(ctx, networkID)
	if err != nil {
		return
	}

	err = l.reserve.change(node, networkID, func(addrs map[netip.Addr]lease) {
		for a, h := range held {
			if h.Node == node && h.reserved() {
				addrs[a] = lease{}
			}
		}
	})
	if err != nil {
		l.cfg.Log.Error("keep this host's reserve", "network", networkID, "err", err)
	}
}

// SetAside returns the writes that give every host its reserve on a new network.
func (l *Leases) SetAside(n *catalog.Network) ([]store.Op, error) {
	var ops []store.Op
	for a, h := range l.setAside(n) {
		value, err := json.Marshal(h)
		if err != nil {
			return nil, err
		}
		ops = append(ops, store.Op{Key: addressKey(n.ID, a), Value: value})
	}
	return ops, nil
}

func (l *Leases) setAside(n *catalog.Network) map[netip.Addr]lease {
	out := map[netip.Addr]lease{}
	if !n.HasReserves() {
		return out
	}

	members, part, has := cluster.Hosts(l.cfg.Cluster.Members()), l.Partition(), l.observedAddresses(n)
	for _, pool := range ipam.Pools(n.Subnets) {
		size := pool.ReserveSize(len(members))
		for _, m := range members {
			for range size {
				a, err := nextReserved(pool, part, func(a netip.Addr) bool { _, ok := out[a]; return ok || has[a] })
				if err != nil {
					break // the pool is full: a smaller reserve, or none
				}
				out[a] = lease{Node: string(m.ID)}
			}
		}
	}
	return out
}

// observedAddresses returns a network's addresses that appear in containers or records. The store has no leases yet for
// a network from another partition.
func (l *Leases) observedAddresses(n *catalog.Network) map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	for _, c := range l.cfg.Containers.Records() {
		for a := range l.usesOf(c, []*catalog.Network{n})[n.ID] {
			out[a] = true
		}
	}
	for _, r := range l.cfg.Records.Records(n.ID) {
		for _, p := range r.Addresses() {
			out[p.Addr()] = true
		}
	}
	return out
}

// Left says, by network, how many addresses this host can still give without a leader.
func (l *Leases) Left(ctx context.Context) string {
	all, _, err := l.cfg.Networks.Global(ctx, false)
	if err != nil {
		return ""
	}

	node := l.self()
	var out []string
	for _, n := range all {
		if n.Ingress {
			continue
		}
		l.adoptReserve(ctx, n.ID, node)
		list, _ := l.reserve.list(node, n.ID)
		free := 0
		for _, h := range list {
			if h.reserved() {
				free++
			}
		}
		out = append(out, fmt.Sprintf("%s (%d)", n.Name, free))
	}

	slices.Sort(out)
	return strings.Join(out, ", ")
}
