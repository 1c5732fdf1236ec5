package leases

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/netdriver/ipam"
)

// view is the input of plan: the state of one global network's addresses. Each leased address is a key in the store.
// "The list" is this host's local record of its reserve, the addresses that it may assign without a leader.
type view struct {
	self      string
	held      map[netip.Addr]lease // in the store
	uses      map[netip.Addr]lease // the addresses that this host's containers have or, without an endpoint, request
	reserve   map[netip.Addr]lease // this host's list
	fixed     map[netip.Addr]bool  // services' addresses, which no reserve gets
	busy      func(container string) bool
	pools     []ipam.Pool
	size      func(ipam.Pool) int // the desired size of the pool's reserve
	partition string              // see Partition
}

// step corrects one address, by a transaction that is conditional on the key's revision.
// The host's list is changed before the transaction to give an address up, and after it to gain one.
type step struct {
	addr     netip.Addr
	put      *lease // nil: delete the key
	strike   bool   // remove the address from the list before the transaction
	list     bool   // add the address to the list afterwards, as free or requested
	unlist   bool   // remove the address from the list afterwards: it now has an ordinary lease
	listOnly bool   // the key is right, the list is wrong
}

// fillsReserve reports whether the step adds a free address to the reserve.
func (s step) fillsReserve() bool { return s.list && s.put.reserved() }

// batches groups steps into transactions, in order. Each transaction wakes every host, so consecutive steps that fill a
// reserve share a transaction. Every other step gets its own, so that a conflict does not delay the rest.
func batches(steps []step) (out [][]step) {
	for i, s := range steps {
		if i > 0 && s.fillsReserve() && steps[i-1].fillsReserve() {
			out[len(out)-1] = append(out[len(out)-1], s)
		} else {
			out = append(out, []step{s})
		}
	}
	return out
}

// conflict is an address that a container of this host has and the cluster has given to another holder.
type conflict struct {
	addr        netip.Addr
	mine, other lease
}

// plan returns the steps that make the keys and the list match the containers, and the conflicts that no step can
// solve.
// It leaves alone the addresses of containers that are in the middle of a change.
func plan(v view) (steps []step, conflicts []conflict) {
	addrs := map[netip.Addr]bool{}
	for _, m := range []map[netip.Addr]lease{v.held, v.uses, v.reserve} {
		for a := range m {
			addrs[a] = true
		}
	}

	var free []netip.Addr // the reserve as it will be
	for _, a := range slices.SortedFunc(maps.Keys(addrs), netip.Addr.Compare) {
		held, stored := v.held[a]
		use, used := v.uses[a]
		own, listed := v.reserve[a]
		// A damaged lease counts as this host's if the address is listed or in use here. A request is not enough.
		mine := stored && held.Node == v.self || held.damaged && (listed || use.Endpoint != "")
		switch {
		case !used && !listed && !mine: // another host's or a service's address
		case v.busy(use.Container) || v.busy(own.Container) || mine && v.busy(held.Container):
		case used && use.Endpoint == "": // requested, but not in use
			steps = append(steps, planRequest(v, a, use)...)
		case used && stored && !mine:
			conflicts = append(conflicts, conflict{a, use, held})
		case used && mine && held.same(use):
			if listed {
				steps = append(steps, step{addr: a, listOnly: true, unlist: true})
			}
		case used: // the key is missing or out of date
			use.Node = v.self
			steps = append(steps, step{addr: a, put: &use, unlist: listed})
		case listed && !mine: // the network or this host was removed meanwhile
			steps = append(steps, step{addr: a, listOnly: true, strike: true})
		case listed || held.reserved():
			free = append(free, a)
		default: // this host's lease is no longer used
			steps = append(steps, step{addr: a})
		}
	}

	for _, pool := range v.pools {
		steps = append(steps, planReserve(v, pool, free)...)
	}
	return append(steps, withdraw(v, free)...), conflicts
}

// planRequest leases and lists an address that a local container requests, unless another host holds the address.
func planRequest(v view, a netip.Addr, request lease) []step {
	held, stored := v.held[a]
	own, listed := v.reserve[a]
	theirs := stored && held.Node != v.self && !(held.damaged && listed)
	switch {
	case theirs && listed:
		return []step{{addr: a, listOnly: true, strike: true}}
	case theirs, stored && listed && held.same(request) && own.same(request):
		return nil
	}

	request.Node = v.self
	return []step{{addr: a, put: &request, list: true}} // written again even if it is there, as reserves are
}

// withdraw frees the reserved addresses that lie outside the network's pools.
func withdraw(v view, free []netip.Addr) (steps []step) {
	for _, a := range free {
		in := func(p ipam.Pool) bool { _, ok := p.Holding(a); return ok }
		if _, listed := v.reserve[a]; !slices.ContainsFunc(v.pools, in) {
			steps = append(steps, step{addr: a, strike: listed})
		}
	}
	return steps
}

// planReserve brings a pool's reserve to its size. Surplus addresses are freed lowest first, so the next containers get
// them.
func planReserve(v view, pool ipam.Pool, all []netip.Addr) (steps []step) {
	var free []netip.Addr
	for _, a := range all {
		if _, in := pool.Holding(a); in {
			free = append(free, a)
		}
	}

	size := v.size(pool)
	extra := max(len(free)-size, 0)
	for i, a := range free {
		_, listed := v.reserve[a]
		switch {
		case i < extra:
			steps = append(steps, step{addr: a, strike: listed})
		case listed && v.held[a].reserved() && v.reserve[a].reserved():
		default: // rewritten even if it exists, so that a delayed delete fails its condition
			steps = append(steps, step{addr: a, put: &lease{Node: v.self}, list: true})
		}
	}

	taken := func(a netip.Addr) bool {
		_, held := v.held[a]
		_, used := v.uses[a]
		_, listed := v.reserve[a]
		return held || used || listed || v.fixed[a]
	}

	chosen := map[netip.Addr]bool{}
	for range max(size-len(free), 0) {
		a, err := nextReserved(pool, v.partition, func(a netip.Addr) bool { return taken(a) || chosen[a] })
		if err != nil {
			break // the pool is full: a smaller reserve, or none
		}
		chosen[a] = true
		steps = append(steps, step{addr: a, put: &lease{Node: v.self}, list: true})
	}
	return steps
}

// nextReserved returns the free address that any partition is least likely to assign next.
func nextReserved(pool ipam.Pool, partition string, used func(netip.Addr) bool) (netip.Addr, error) {
	if partition != "" {
		return pool.Apart(partition, used)
	}
	return pool.Highest(used)
}
