package leases

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver/ipam"
)

// takeGlobal asks the cluster for an address. If there is no leader, or all other addresses are taken, the address comes out of
// this host's reserve.
func (l *Leases) takeGlobal(ctx context.Context, n *catalog.Network, pool ipam.Pool, asked netip.Addr, want lease) (netip.Addr, error) {
	if asked.IsValid() {
		if err := l.readHistory(ctx, n).checkNotKept(n, asked, want.Service); err != nil {
			return asked, err
		}
	}

	askLeader := func(patience time.Duration) (netip.Addr, error) {
		// Not cancelled with the request: a lease committed after the client has left would never be released.
		decided, cancel := l.cfg.LocalStore.WithLeader(context.WithoutCancel(ctx), patience)
		defer cancel()
		return l.takeFromStore(decided, n, pool, asked, want)
	}

	a, err := askLeader(cluster.ShortLeaderWait)
	if ctx.Err() != nil || !errdefs.IsUnavailable(err) && !errdefs.IsResourceExhausted(err) {
		return a, err
	}

	if l.cfg.Cluster.Standing() != machine.Host { // a cloned host must not use the original host's reserve
		return a, l.cfg.Explain("take an address on network "+n.Name, err)
	}

	l.Wake() // the address may have been given, and the answer lost
	if own, ok := l.takeReserved(ctx, n, pool, asked, want); ok {
		return own, nil
	}
	if errdefs.IsUnavailable(err) {
		a, err = askLeader(cluster.LongLeaderWait) // without a fallback, an election is worth waiting for
	}
	if errdefs.IsUnavailable(err) {
		return a, l.cfg.Explain(noReserve(n, asked), err)
	}
	return a, err
}

func noReserve(n *catalog.Network, asked netip.Addr) string {
	if asked.IsValid() {
		return fmt.Sprintf("take the address %s on network %s, which is not this host's to give", asked, n.Name)
	}
	return fmt.Sprintf("take an address on network %s, of which this host has none left in reserve", n.Name)
}

// takeFromStore claims the lowest free address by compare-and-swap: the key must not exist, and the network must.
// The loser of a race tries the next address. So addresses are assigned in order across the cluster, and never twice.
func (l *Leases) takeFromStore(ctx context.Context, n *catalog.Network, pool ipam.Pool, asked netip.Addr, want lease) (netip.Addr, error) {
	var err error
	var held map[netip.Addr]lease // nil: to be read
	lost := false                 // held has entries for races that were lost
	var addressHistory history
	var excluded map[netip.Addr]bool
	for range attempts {
		if held == nil {
			if held, err = l.readLeasesFromLeader(ctx, n.ID); err != nil {
				return asked, fmt.Errorf("take an address of network %s: %w", n.Name, err)
			}
			addressHistory = l.readHistory(ctx, n)
			excluded = l.excludedAddresses(ctx, n, addressHistory)
		}

		a, claimDone := asked, func() {}
		if asked.IsValid() {
			if h, ok := held[asked]; ok {
				if err := l.mayTake(ctx, n, asked, h, want); err != nil {
					return asked, err
				}
			}
		} else if a, claimDone, err = l.chooseToClaim(n, pool, held, excluded, addressHistory); err != nil && lost {
			held, lost = nil, false // an address may have been given back meanwhile
			continue
		} else if err != nil {
			return a, exhausted(n, pool, l.describeHolders(pool, held))
		}

		want.Heir = want.heirAfter(held[a])
		err := l.claim(ctx, n, a, want, held[a], addressHistory)
		claimDone()
		var race *store.ConflictError
		switch {
		case errors.As(err, &race) && race.Key == addressKey(n.ID, a) && !asked.IsValid():
			held[a], lost = lease{}, true // another host was faster: try the next one
		case errdefs.IsConflict(err):
			held = nil
			if n, err = l.stillThere(ctx, n); err != nil {
				return a, err
			}
		case err != nil:
			return a, err
		default:
			if asked.IsValid() {
				l.noteAsked(ctx, n.ID, a, want)
			}
			return a, nil
		}
	}
	return asked, apierror.Unavailable("take an address of network %s: too many others want one; try again", n.Name)
}

// claim writes an address's key, on the condition that the key is unchanged since old was read. If another host holds
// the address, that host is asked to run the transaction.
func (l *Leases) claim(ctx context.Context, n *catalog.Network, a netip.Addr, want, old lease, addressHistory history) error {
	value, err := json.Marshal(want)
	if err != nil {
		return err
	}

	txn := store.Txn{
		If: []store.Cond{n.Unchanged(), {Key: addressKey(n.ID, a), Rev: old.rev}},
		Then: []store.Op{
			{Key: addressKey(n.ID, a), Value: value}, {Key: keyUse + n.ID, Value: []byte(want.Endpoint)},
		},
	}
	if old.rev == 0 {
		txn.If = append(txn.If, addressHistory.unchanged(n, a))
	}
	if old.rev == 0 || old.Node == want.Node {
		if _, err = l.cfg.LocalStore.Store().Txn(ctx, txn); err != nil {
			err = fmt.Errorf("take an address of network %s: %w", n.Name, err)
		}
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, cluster.LongLeaderWait)
	defer cancel()
	if old.Node == l.self() { // to a service
		_, err = l.Yield(ctx, txn)
	} else {
		_, err = l.cfg.LocalStore.Yield(ctx, cluster.NodeID(old.Node), txn)
	}
	if err != nil && !errdefs.IsConflict(err) {
		l.cfg.Log.Info("another host refuses to yield an address", "network", n.Name, "address", a, "node", old.Node, "err", err)
		return l.refusal(n, a, old, want)
	}
	return err
}

// stillThere returns a network's present record, whose labels may have changed, or an error if it has been removed.
func (l *Leases) stillThere(ctx context.Context, n *catalog.Network) (*catalog.Network, error) {
	all, _, err := l.cfg.Networks.Global(ctx, true)
	if err != nil {
		return n, nil // nothing is known
	}
	return catalog.Pick(all, n.ID)
}

// mayTake refuses a requested address that is in use. If this host holds the address unused, mayTake assigns it to the
// container in the local reserve first. Another host is asked for an unused address only when the container starts.
func (l *Leases) mayTake(ctx context.Context, n *catalog.Network, asked netip.Addr, held, want lease) error {
	if held.Node != want.Node {
		if held.Endpoint != "" || want.Endpoint == "" || !l.alive(held.Node) {
			return l.refusal(n, asked, held, want)
		}
		return nil
	}

	l.adoptReserve(ctx, n.ID, want.Node)
	if holder, ok := l.reserve.claim(n.ID, asked, held, want); !ok {
		return inUse(asked, n, l.holderName(n.ID, holder), l.nodeName(held.Node))
	}
	return nil
}

func (l *Leases) alive(node string) bool {
	return slices.ContainsFunc(l.cfg.Cluster.Members(), func(m cluster.Member) bool { return string(m.ID) == node && m.Alive() })
}

// chooseFreeAddress returns an address that is neither held nor excluded, usually the lowest.
// In a partition it returns one that other partitions are unlikely to choose.
func (l *Leases) chooseFreeAddress(
	n *catalog.Network, pool ipam.Pool, held map[netip.Addr]lease, excluded map[netip.Addr]bool, addressHistory history,
) (netip.Addr, error) {
	used := func(a netip.Addr) bool { _, ok := held[a]; return ok || excluded[a] }
	if part := l.Partition(); part != "" {
		return pool.Apart(part, used)
	}
	if n.Ingress {
		if a, err := l.place(pool); err == nil && !used(a) {
			return a, nil
		}
	}
	return addressHistory.choose(pool, used)
}

// place returns the pool's nth address, where n is this host's index among the hosts. All hosts join the ingress
// network at once, and would otherwise race for each address in turn.
func (l *Leases) place(pool ipam.Pool) (netip.Addr, error) {
	self := l.cfg.Cluster.Self().ID
	before := slices.IndexFunc(cluster.Hosts(l.cfg.Cluster.Members()), func(m cluster.Member) bool { return m.ID == self })
	return pool.Lowest(func(netip.Addr) bool { before--; return before >= 0 })
}

// Partition names this partition of a recovered cluster, or returns "" once all earlier hosts are back or removed.
// Until then a missing host may be assigning the lowest addresses, and reserving the highest.
func (l *Leases) Partition() string {
	if !l.cfg.Takeover.RecoveryPending() {
		return ""
	}
	return l.cfg.Cluster.Epoch()
}

// giveBack ends a use of a global network's address. It does not block for long: without a leader, Run finishes the
// work later.
func (l *Leases) giveBack(ctx context.Context, networkID string, a netip.Addr, end ending) {
	ctx, cancel := context.WithTimeout(ctx, cluster.LongLeaderWait)
	defer cancel()
	ctx, done := l.cfg.LocalStore.WithLeader(ctx, cluster.ShortLeaderWait)
	defer done()

	if l.returnReserved(ctx, networkID, a, ctx.Err() != nil, end) {
		return
	}
	if err := l.change(ctx, networkID, a, end.apply); err != nil {
		l.cfg.Log.Warn("address is given back later", "network", networkID, "address", a, "err", err)
		l.Wake()
	}
}

// ending names either an endpoint that stops using an address, or a container that stops requesting an address.
type ending struct{ endpoint, container string }

// apply returns the lease after the ending, and whether it is concerned at all. A request outlasts its container's endpoint.
func (e ending) apply(h lease) (next lease, concerned bool) {
	next = h
	switch {
	case e.container == "":
		next.Endpoint = ""
		return next, e.endpoint != "" && h.Endpoint == e.endpoint
	case h.Heir.Container == e.container:
		next.Heir = heir{}
		return next, true
	default:
		next.Static = false
		next.Endpoint = ""
		return next, h.Container == e.container
	}
}

// change replaces an address's lease with fn's result, unless fn reports false. A lease that is neither used nor
// requested is deleted, or passes to a container that requests the address.
func (l *Leases) change(ctx context.Context, networkID string, a netip.Addr, fn func(lease) (lease, bool)) error {
	_, err := store.Update(ctx, l.cfg.LocalStore.Store(), func() (store.Txn, error) { return l.planChange(ctx, networkID, a, fn) })
	return err
}

// planChange returns the transaction for change.
func (l *Leases) planChange(ctx context.Context, networkID string, a netip.Addr, fn func(lease) (lease, bool)) (store.Txn, error) {
	p, there, err := store.Get(ctx, l.cfg.LocalStore.Store(), addressKey(networkID, a), true)
	if err != nil || !there {
		return store.Txn{}, err
	}

	old := readLease(p)
	next, concerned := fn(old)
	if !concerned || old.damaged {
		return store.Txn{}, nil
	}
	if !next.Static && next.Endpoint == "" {
		next = l.successor(ctx, networkID, a, old)
	}

	op := store.Op{Key: p.Key, Delete: true}
	if next.Static || next.Endpoint != "" {
		value, err := json.Marshal(next)
		if err != nil {
			return store.Txn{}, err
		}
		op = store.Op{Key: p.Key, Value: value}
	}
	if leaves := op.Delete || next.Node != old.Node; leaves && old.Node == l.self() && !l.reserve.removeUnlessUsed(old.Node, networkID, a) {
		return store.Txn{}, nil // a container was given the address while there was no leader: Reconcile tells the cluster
	}

	txn := store.Txn{If: []store.Cond{{Key: p.Key, Rev: p.Rev}}, Then: []store.Op{op}}
	if op.Delete {
		txn.Then = append(txn.Then, l.remember(ctx, networkID, a, old)...)
	}
	return txn, nil
}

// Clear returns the transaction that removes all leases of a network, on the condition that no address is taken meanwhile. users
// are the containers that have one: with any, the transaction would take their addresses away.
func (l *Leases) Clear(ctx context.Context, n *catalog.Network) (txn store.Txn, users []Holder, err error) {
	use, _, err := store.Get(ctx, l.cfg.LocalStore.Store(), keyUse+n.ID, true)
	if err != nil {
		return txn, nil, err
	}
	held, err := l.readLeasesFromLeader(ctx, n.ID)
	if err != nil {
		return txn, nil, err
	}
	if txn.Then, err = l.forgetNetwork(ctx, n); err != nil {
		return txn, nil, err
	}

	txn.If = []store.Cond{{Key: keyUse + n.ID, Rev: use.Rev}}
	txn.Then = append(txn.Then, store.Op{Key: keyUse + n.ID, Delete: true})
	for a, h := range held {
		if h.Endpoint != "" && n.Ingress { // a host's own, which it frees when it sees that the network is gone
			continue
		}
		if h.isVirtualIP() { // it has left the network by now
			txn.Then = append(txn.Then, l.remember(ctx, n.ID, a, h)...)
		} else if h.Endpoint != "" {
			users = append(users, Holder{Name: l.holderName(n.ID, h), Endpoint: h.Endpoint, Node: h.Node})
		}
		txn.Then = append(txn.Then, store.Op{Key: addressKey(n.ID, a), Delete: true})
	}
	return txn, users, nil
}

// Holder is a container that holds an address.
type Holder struct{ Name, Endpoint, Node string }

// holderName returns the current name of a lease's container, which may have been renamed since it took the lease.
func (l *Leases) holderName(networkID string, h lease) string {
	for _, r := range l.cfg.Records.Records(networkID) {
		if r.Container == h.Container {
			return r.Name
		}
	}
	for _, c := range l.cfg.Containers.Records() {
		if c.Spec.ID == h.Container {
			return c.Spec.Name
		}
	}
	return h.Name
}

func inUse(a netip.Addr, n *catalog.Network, holder, node string) error {
	return apierror.Forbidden("Address already in use: %s on network %s is held by container %s on %s", a, n.Name, holder, node)
}

// heldElsewhere refuses an address that another host, or a service, has.
func (l *Leases) heldElsewhere(n *catalog.Network, a netip.Addr, h lease) error {
	if h.damaged {
		return apierror.Forbidden("Address already in use: the record of who has %s on network %s is damaged; choose another", a, n.Name)
	}
	if h.isVirtualIP() {
		return apierror.Forbidden("Address already in use: %s on network %s is held by service %s", a, n.Name, h.Name)
	}
	if h.reserved() {
		return apierror.Forbidden("Address already in use: %s on network %s is in the reserve of %s; "+
			"choose one that minictl network inspect does not list there", a, n.Name, l.nodeName(h.Node))
	}
	return inUse(a, n, l.holderName(n.ID, h), l.nodeName(h.Node))
}

// exhausted says how many addresses a pool has, and who has them.
func exhausted(n *catalog.Network, pool ipam.Pool, holders string) error {
	return apierror.New(errdefs.ErrResourceExhausted, "no available %s addresses on this network's address pools: %s (%s): "+
		"all %d are in use: %s; remove containers or make a network with a larger --subnet",
		pool.Family(), n.Name, n.ID, pool.Total(), holders)
}

// describeHolders lists the hosts that hold a pool's addresses, largest share first.
func (l *Leases) describeHolders(pool ipam.Pool, held map[netip.Addr]lease) string {
	used, reserved := map[string]int{}, map[string]int{}
	for a, h := range held {
		if _, in := pool.Holding(a); !in {
			continue
		}
		name := l.nodeName(h.Node)
		if h.isVirtualIP() {
			name = "services"
		} else if h.damaged {
			name = "damaged records"
		}
		used[name] += 0 // creates the key, so that a host with only reserved addresses is listed
		if h.reserved() {
			reserved[name]++
		} else {
			used[name]++
		}
	}

	names := slices.SortedFunc(maps.Keys(used), func(a, b string) int {
		return cmp.Or(cmp.Compare(used[b]+reserved[b], used[a]+reserved[a]), strings.Compare(a, b))
	})
	var out []string
	for _, name := range names {
		out = append(out, fmt.Sprintf("%s %d and %d in reserve", name, used[name], reserved[name]))
	}
	return strings.Join(out, ", ")
}
