package leases

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/runtime/container"
)

// The pauses between Run's rounds. It retries soon while there is no leader. It backs off from soon to every while a
// container is busy or an address is in conflict, since a host that has yet to rejoin may have given that address up.
const (
	soon  = 500 * time.Millisecond
	every = 30 * time.Second
)

// errBusy says that the leases of some containers were left as they are.
var errBusy = errors.New("some containers are in the middle of a step")

// Host is the rest of this host, as far as addresses concern it.
type Host interface {
	// AtRest returns the address holders that have no life-cycle step in progress, and the IDs of the busy holders.
	AtRest() (holders []state.Container, busy map[string]bool)
	// KeepNetworks adds the networks that this host created in a partition to the cluster.
	KeepNetworks(ctx context.Context) error
	// Hide withdraws endpoints' records from the other hosts.
	Hide(ctx context.Context, endpoints []string)
	// Show publishes a container's records again. It reports false if the container is in the middle of a step.
	Show(ctx context.Context, container string) bool
}

// Reconciler makes the leases match the addresses that this host uses. It is built after the packages that take
// addresses from Leases.
type Reconciler struct {
	leases *Leases
	host   Host
	seen   membership // by MembersChanged
}

// NewReconciler returns a Reconciler. Call Run to start it.
func NewReconciler(l *Leases, h Host) *Reconciler { return &Reconciler{leases: l, host: h} }

// Wake has the Reconciler compare the leases now.
func (l *Leases) Wake() { l.wake.Send() }

// membership is the part of the member list that Reconcile depends on.
type membership struct {
	self  identity
	hosts int
}

type identity struct {
	node, epoch string
	role        cluster.Role
	standing    machine.Standing
}

// MembersChanged wakes the Reconciler unless the change leaves this host's addresses alone, as another host's arrival mostly does.
// Calls must not overlap.
func (r *Reconciler) MembersChanged(ctx context.Context) {
	l, was := r.leases, r.seen
	members := l.cfg.Cluster.Members()
	r.seen = membership{
		self:  identity{l.self(), l.cfg.Cluster.Epoch(), l.cfg.Cluster.Self().Role, l.cfg.Cluster.Standing()},
		hosts: len(cluster.Hosts(members)),
	}

	// A host that is cut off may lose addresses meanwhile. Run keeps trying until it is back.
	hasLeader := slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Leader && m.Alive() })
	if !hasLeader || r.seen.self != was.self || l.Partition() != "" || len(l.conflicts.all()) > 0 || r.resized(ctx, was.hosts, r.seen.hosts) {
		l.Wake()
	}
}

// resized reports whether a change in the number of hosts changes the desired size of any reserve.
func (r *Reconciler) resized(ctx context.Context, was, now int) bool {
	if was == now {
		return false
	}

	all, _, err := r.leases.cfg.Networks.Global(ctx, false)
	return err != nil || slices.ContainsFunc(all, func(n *catalog.Network) bool {
		differs := func(p ipam.Pool) bool { return p.ReserveSize(was) != p.ReserveSize(now) }
		return n.HasReserves() && slices.ContainsFunc(ipam.Pools(n.Subnets), differs)
	})
}

// Run keeps the cluster's leases in step with this host's containers, until ctx ends.
func (r *Reconciler) Run(ctx context.Context) {
	networks, err := r.leases.cfg.LocalStore.Store().Watch(ctx, catalog.KeyNetwork)
	if err != nil {
		return // the cluster is closed
	}
	addresses, err := r.leases.cfg.LocalStore.Store().Watch(ctx, keyAddress)
	if err != nil {
		return
	}
	next := time.NewTimer(0)
	defer next.Stop()

	pause := soon
	for {
		before, due := r.leases.conflicts.all(), false
		select {
		case <-next.C:
			due = true
		case <-r.leases.wake:
		case _, open := <-networks:
			if !open {
				networks = nil
			}
		case batch, open := <-addresses:
			if !open {
				addresses = nil
			}
			if !slices.ContainsFunc(batch, r.concernsRequest) {
				continue
			}
		case <-ctx.Done():
			return
		}

		err := r.Reconcile(ctx)
		switch {
		case err != nil && !errors.Is(err, errBusy):
			if ctx.Err() == nil {
				r.leases.cfg.Log.Debug("leases stay as they are for now", "err", err)
			}
			pause = soon
			next.Reset(soon)
		case err != nil, len(r.leases.conflicts.all()) > 0:
			if due {
				pause = min(2*pause, every)
			}
			if err != nil && !due || !slices.Equal(r.leases.conflicts.all(), before) {
				pause = soon
			}
			next.Reset(pause)
		default:
			pause = soon
			next.Reset(every)
		}
	}
}

// concernsRequest reports whether a change of a lease needs a Reconcile: the lease is damaged, or an address that a
// local container requests was released or has passed to that container.
func (r *Reconciler) concernsRequest(ev store.Event) bool {
	_, a, err := parseAddressKey(ev.Pair.Key)
	if err != nil {
		return false
	}
	if !ev.Deleted {
		h := readLease(ev.Pair)
		return h.damaged || h.Node == r.leases.self() && h.Static && h.Endpoint == ""
	}
	return slices.ContainsFunc(r.leases.cfg.Containers.Records(), func(c state.Container) bool { return requests(c, a) })
}

// Reconcile makes the cluster's leases match this host's containers, and brings its reserves to size.
// It returns errBusy if some containers had to be skipped.
func (r *Reconciler) Reconcile(ctx context.Context) error {
	ctx, cancel := r.leases.cfg.LocalStore.WithLeader(ctx, cluster.LongLeaderWait)
	defer cancel()
	epoch := r.leases.cfg.Cluster.Epoch()
	pairs, _, err := r.leases.cfg.LocalStore.Store().Range(ctx, keyAddress, true) // the local store may not have caught up yet
	if err != nil {
		return err
	}
	if err := r.host.KeepNetworks(ctx); err != nil {
		return err
	}
	if r.leases.cfg.Witness {
		return r.leases.cfg.Takeover.Settled(ctx, epoch)
	}

	all, _, err := r.leases.cfg.Networks.Global(ctx, true)
	if err != nil {
		return err
	}
	full, busy, err := r.reconcileAll(ctx, all, byNetwork(pairs))
	if err != nil {
		return err
	}

	node := r.leases.self()
	err = r.leases.reserve.forget(func(owner, id string) bool {
		return owner == node && slices.ContainsFunc(all, func(n *catalog.Network) bool { return n.ID == id })
	})

	switch {
	case err != nil:
		return err
	case full != nil:
		return full
	case busy:
		return errBusy
	case len(r.leases.wake) > 0: // another round is pending
		return nil
	}
	return r.leases.cfg.Takeover.Settled(ctx, epoch)
}

// byNetwork groups the store's leases by network ID. It skips keys that name no address.
func byNetwork(pairs []store.Pair) map[string]map[netip.Addr]lease {
	out := map[string]map[netip.Addr]lease{}
	for _, p := range pairs {
		id, a, err := parseAddressKey(p.Key)
		if err != nil {
			continue
		}
		if out[id] == nil {
			out[id] = map[netip.Addr]lease{}
		}
		out[id][a] = readLease(p)
	}
	return out
}

// reconcileAll reconciles every network, and records the remaining conflicts.
// full is the error of steps that failed on a full disk. busy reports that some containers were skipped.
func (r *Reconciler) reconcileAll(ctx context.Context, all []*catalog.Network, held map[string]map[netip.Addr]lease) (full error, busy bool, err error) {
	// The lists are read before the uses, so that an address assigned in between shows as a changed entry.
	lists := map[string]map[netip.Addr]lease{}
	for _, n := range all {
		r.leases.adoptReserve(ctx, n.ID, r.leases.self())
		lists[n.ID], _ = r.leases.reserve.list(r.leases.self(), n.ID)
	}

	var found []networkConflict
	uses, changing := r.uses(all)
	for _, n := range all {
		more, err := r.reconcileNetwork(ctx, n, held[n.ID], uses[n.ID], lists[n.ID], changing)
		if errdefs.IsResourceExhausted(err) {
			full, err = err, nil
		}
		if err != nil {
			return nil, false, err
		}
		found = append(found, more...)
		delete(uses, n.ID)
	}

	for id, gone := range uses { // of networks that were removed
		for a, h := range gone {
			found = append(found, networkConflict{networkID: id, conflict: conflict{addr: a, mine: h}})
		}
	}

	for _, c := range r.leases.conflicts.all() {
		if changing[c.mine.Container] { // skipped this round, so its conflict stays
			found = append(found, c)
		}
	}

	slices.SortFunc(found, func(a, b networkConflict) int { // Run compares the lists of two rounds
		return cmp.Or(strings.Compare(a.networkID, b.networkID), a.addr.Compare(b.addr))
	})

	r.setConflicts(ctx, found)
	return full, len(changing) > 0, nil
}

func (r *Reconciler) reconcileNetwork(
	ctx context.Context, n *catalog.Network, held, uses, list map[netip.Addr]lease, busy map[string]bool,
) ([]networkConflict, error) {
	v := view{
		self: r.leases.self(), held: held, uses: uses, reserve: list, busy: func(container string) bool { return busy[container] },
		pools: ipam.Pools(n.Subnets), size: func(p ipam.Pool) int {
			if !n.HasReserves() {
				return 0
			}
			return p.ReserveSize(len(cluster.Hosts(r.leases.cfg.Cluster.Members())))
		},
		partition: r.leases.Partition(), fixed: r.leases.fixed(ctx, n),
	}
	for a := range r.leases.readHistory(ctx, n).kept {
		v.fixed[a] = true
	}
	steps, found := plan(v)

	var full error // other steps go on, since they may free space
	for _, batch := range batches(steps) {
		switch err := r.apply(ctx, n, batch, v); {
		case errdefs.IsResourceExhausted(err):
			full = err
		case err != nil:
			return nil, err
		}
	}
	var out []networkConflict
	for _, c := range found {
		out = append(out, networkConflict{networkID: n.ID, network: n.Name, conflict: c})
	}
	return out, full
}

// apply executes some steps in one transaction. If a key has changed meanwhile, they are left to the next round.
func (r *Reconciler) apply(ctx context.Context, n *catalog.Network, batch []step, v view) error {
	for _, s := range batch {
		if s.strike && !r.leases.reserve.strike(v.self, n.ID, s.addr, v.reserve[s.addr]) {
			return nil
		}
	}

	switch err := r.commit(ctx, n, slices.DeleteFunc(slices.Clone(batch), func(s step) bool { return s.listOnly }), v); {
	case errdefs.IsConflict(err):
		r.leases.Wake()
		return nil
	case err != nil:
		return err
	}

	return r.leases.reserve.change(v.self, n.ID, func(addrs map[netip.Addr]lease) {
		for _, s := range batch {
			switch now, listed := addrs[s.addr]; {
			case s.list && (listed && now == v.reserve[s.addr] || !listed && r.leases.holds(ctx, n.ID, s.addr, *s.put)):
				addrs[s.addr] = s.put.listed()
			case s.unlist && (now.Endpoint == v.uses[s.addr].Endpoint || now == v.reserve[s.addr] && now.Endpoint == ""):
				delete(addrs, s.addr)
			}
		}
	})
}

// commit writes the keys of some steps, unless one has changed since v.
func (r *Reconciler) commit(ctx context.Context, n *catalog.Network, steps []step, v view) error {
	if len(steps) == 0 {
		return nil
	}

	t := store.Txn{If: []store.Cond{n.Unchanged()}}
	for _, s := range steps {
		op, err := s.op(n.ID, v.held[s.addr])
		if err != nil {
			return err
		}
		t.If, t.Then = append(t.If, store.Cond{Key: op.Key, Rev: v.held[s.addr].rev}), append(t.Then, op)
		if op.Delete {
			t.Then = append(t.Then, r.leases.remember(ctx, n.ID, s.addr, v.held[s.addr])...)
		}
	}
	if put := steps[0].put; put != nil {
		t.Then = append(t.Then, store.Op{Key: keyUse + n.ID, Value: []byte(put.Endpoint)})
	}

	if _, err := r.leases.cfg.LocalStore.Store().Txn(ctx, t); err != nil {
		return err
	}
	for _, s := range steps {
		r.leases.cfg.Log.Info("brought a lease up to date", "network", n.Name, "address", s.addr, "was", v.held[s.addr].Container, "is", holderWord(s.put))
	}
	return nil
}

// op returns the store operation for the step. held is the address's current lease.
func (s step) op(networkID string, held lease) (store.Op, error) {
	key := addressKey(networkID, s.addr)
	if s.put == nil {
		return store.Op{Key: key, Delete: true}, nil
	}

	put := *s.put
	if !put.reserved() {
		put.Heir = put.heirAfter(lease{Heir: held.Heir})
	}
	value, err := json.Marshal(put)
	return store.Op{Key: key, Value: value}, err
}

func holderWord(h *lease) string {
	switch {
	case h == nil:
		return "free"
	case h.reserved():
		return "in reserve"
	}
	return h.Container
}

// uses returns the addresses on global networks that this host's containers have or request, by network.
// busy are the containers that were skipped because they are in the middle of a step.
func (r *Reconciler) uses(all []*catalog.Network) (uses map[string]map[netip.Addr]lease, busy map[string]bool) {
	holders, busy := r.host.AtRest()
	uses = map[string]map[netip.Addr]lease{}
	for _, c := range holders {
		for id, addrs := range r.leases.usesOf(c, all) {
			if uses[id] == nil {
				uses[id] = map[netip.Addr]lease{}
			}
			for a, h := range addrs {
				if was, ok := uses[id][a]; !ok || was.Endpoint == "" { // a use comes before requests
					uses[id][a] = h
				}
			}
		}
	}
	return uses, busy
}

// usesOf returns the addresses on global networks that one container has or requests, by network.
func (l *Leases) usesOf(c state.Container, all []*catalog.Network) map[string]map[netip.Addr]lease {
	out := map[string]map[netip.Addr]lease{}
	add := func(networkID string, a netip.Addr, endpoint string, static bool) {
		if out[networkID] == nil {
			out[networkID] = map[netip.Addr]lease{}
		}
		static = static || out[networkID][a].Static
		out[networkID][a] = l.lease(UserOf(&c.Spec, endpoint, static))
	}

	for key, set := range c.Spec.Networks {
		n, err := catalog.PickFor(all, &c.Spec, key)
		if err != nil || n.IPAM != "" {
			continue
		}
		for _, a := range container.StaticAddresses(set) {
			if _, err := n.Pool(a); err == nil {
				add(n.ID, a, "", true)
			}
		}
	}

	for _, ep := range c.Status.Endpoints {
		for _, p := range ep.Addresses() {
			if ep.OnCluster() {
				add(ep.NetworkID, p.Addr(), ep.ID, false)
			}
		}
	}
	return out
}
