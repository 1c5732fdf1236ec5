package leases

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/runtime/container"
)

// link is a host's way to the cluster's store: it can be cut, and lose what it carries.
type link struct {
	store.Store
	cut     bool
	replica []store.Pair // what the host knew when it was cut
	// fate says what happens to the next transaction; nil: it arrives and is answered.
	fate func() fate
	late []store.Txn // on their way for longer than anybody waited
}

type fate int

const (
	arrives fate = iota
	lost
	unanswered
	delayed
)

func (l *link) sever(t interface{ Fatal(...any) }) {
	var err error
	if l.replica, _, err = l.Store.Range(context.Background(), "", false); err != nil {
		t.Fatal(err)
	}
	l.cut = true
}

func (l *link) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	if !l.cut {
		return l.Store.Range(ctx, prefix, fresh)
	}
	if fresh {
		return nil, 0, errdefs.ErrUnavailable
	}
	var out []store.Pair
	for _, p := range l.replica {
		if len(p.Key) >= len(prefix) && p.Key[:len(prefix)] == prefix {
			out = append(out, p)
		}
	}
	return out, 1, nil
}

func (l *link) Txn(ctx context.Context, t store.Txn) (store.Revision, error) {
	if l.cut {
		return 0, errdefs.ErrUnavailable
	}

	what := arrives
	if l.fate != nil {
		what = l.fate()
	}

	switch what {
	case lost:
		return 0, errdefs.ErrUnavailable
	case delayed:
		l.late = append(l.late, t)
		return 0, errdefs.ErrUnavailable
	}

	rev, err := l.Store.Txn(context.WithoutCancel(ctx), t)
	if what == unanswered {
		return 0, errdefs.ErrUnavailable
	}
	if err == nil && ctx.Err() != nil {
		return 0, ctx.Err() // who has gone away hears no answer
	}
	return rev, err
}

// fakeCluster is one host's part in the cluster.
type fakeCluster struct {
	*link
	self     cluster.Node
	members  []cluster.Member
	records  []cluster.Owned
	leader   bool
	epoch    string // none: 1
	cautious bool
	yield    func(ctx context.Context, owner cluster.NodeID, t store.Txn) (store.Revision, error)
}

func (c *fakeCluster) Store() store.Store             { return c.link }
func (c *fakeCluster) Self() cluster.Node             { return c.self }
func (c *fakeCluster) Members() []cluster.Member      { return c.members }
func (c *fakeCluster) Records(string) []cluster.Owned { return c.records }
func (c *fakeCluster) Yield(ctx context.Context, owner cluster.NodeID, t store.Txn) (store.Revision, error) {
	if err := authz.CheckYield(c.self, t); err != nil {
		return 0, err
	}
	return c.yield(ctx, owner, t)
}
func (c *fakeCluster) ScaleTimeout(onLAN time.Duration) time.Duration { return onLAN }

func (c *fakeCluster) WithLeader(ctx context.Context, _ time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if !c.leader {
		cancel()
	}
	return ctx, cancel
}
func (c *fakeCluster) Standing() machine.Standing            { return machine.Host }
func (c *fakeCluster) Epoch() string                         { return cmp.Or(c.epoch, "1") }
func (c *fakeCluster) RecoveryPending() bool                 { return c.cautious }
func (c *fakeCluster) Settled(context.Context, string) error { return nil }

// fakeContainer is a container that is nothing but its addresses.
type fakeContainer struct {
	op sync.Mutex // held during a step
	state.Container
}

func (b *fakeContainer) id() string { return b.Spec.ID }

// has returns the addresses that the container has.
func (b *fakeContainer) has() (out []netip.Addr) {
	for _, ep := range b.Status.Endpoints {
		out = append(out, ep.Address.Addr())
	}
	return out
}

// host is a host of a cluster that can be cut off.
type host struct {
	*Leases
	*Reconciler
	*ServiceLeases
	fake *fakeCluster

	mu         sync.Mutex
	containers map[string]*fakeContainer // by name
	shown      []string                  // containers whose records were published again
}

func (h *host) fakeContainer(name string) *fakeContainer {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.containers[name]
}

func (h *host) put(b *fakeContainer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.containers[b.Spec.Name] = b
}

func (h *host) forget(b *fakeContainer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.containers, b.Spec.Name)
}

func (h *host) all() []*fakeContainer {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []*fakeContainer
	for _, name := range slices.Sorted(maps.Keys(h.containers)) { // so that a walk's seed repeats it
		out = append(out, h.containers[name])
	}
	return out
}

func (h *host) Records() (out []state.Container) {
	for _, b := range h.all() {
		out = append(out, b.Container)
	}
	return out
}

func (h *host) AtRest() (holders []state.Container, busy map[string]bool) {
	busy = map[string]bool{}
	for _, b := range h.all() {
		if !b.op.TryLock() {
			busy[b.id()] = true
			continue
		}
		holders = append(holders, b.Container)
		b.op.Unlock()
	}
	return holders, busy
}

func (h *host) KeepNetworks(context.Context) error { return nil }
func (h *host) Hide(context.Context, []string)     {}
func (h *host) Show(_ context.Context, id string) bool {
	for _, b := range h.all() {
		if b.id() == id {
			if !b.op.TryLock() {
				return false
			}
			b.op.Unlock()
			h.shown = append(h.shown, b.Spec.Name)
		}
	}
	return true
}

// newHost is a host that reaches the store by l.
func newHost(t *testing.T, l *link, name string) *host {
	t.Helper()
	own, err := state.Open(filepath.Join(t.TempDir(), "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = own.Close() })
	own.NoSync = true // nothing here survives a power failure

	h := &host{containers: map[string]*fakeContainer{}, fake: &fakeCluster{link: l, self: cluster.Node{ID: cluster.NodeID(name), Name: name}, leader: true}}
	noLeader := func(what string, err error) error { return fmt.Errorf("%s: %w", what, err) }
	networks := catalog.New(catalog.Config{State: own, LocalStore: h.fake, Explain: noLeader})
	h.Leases, err = New(Config{
		Log: slog.New(slog.DiscardHandler), NodeName: name, State: own, Networks: networks,
		Cluster: h.fake, LocalStore: h.fake, Records: h.fake, Takeover: h.fake, Containers: h, Explain: noLeader,
	})
	if err != nil {
		t.Fatal(err)
	}
	h.Reconciler = NewReconciler(h.Leases, h)
	h.ServiceLeases = NewServiceLeases(h.Leases)
	return h
}

// newHosts are the hosts of one cluster, with a network "ov".
func newHosts(t *testing.T, n int) (hosts []*host, network string) {
	t.Helper()
	st := memstore.New()
	var members []cluster.Member
	for i := range n {
		name := fmt.Sprint("host", i+1)
		members = append(members, cluster.Member{Node: cluster.Node{ID: cluster.NodeID(name), Name: name}, State: cluster.Up})
	}

	for _, m := range members {
		h := newHost(t, &link{Store: st}, m.Name)
		h.fake.members = members
		h.fake.yield = func(ctx context.Context, owner cluster.NodeID, t store.Txn) (store.Revision, error) {
			for _, o := range hosts {
				if o.cfg.NodeName == string(owner) && !h.fake.cut && !o.fake.cut {
					return o.Yield(ctx, t)
				}
			}
			return 0, errdefs.ErrUnavailable
		}
		hosts = append(hosts, h)
	}
	return hosts, hosts[0].create(t, "ov", "10.0.0.0/26").ID
}

// create makes a network with its reserves.
func (h *host) create(t *testing.T, name string, subnets ...string) *catalog.Network {
	t.Helper()
	n := &catalog.Network{ID: state.NewID(), Name: name, Driver: netdriver.TypeOverlay, Scope: catalog.ScopeGlobal}
	for _, s := range subnets {
		n.Subnets = append(n.Subnets, subnet(t, s))
	}

	value, err := json.Marshal(n)
	if err != nil {
		t.Fatal(err)
	}

	reserves, err := h.SetAside(n)
	if err != nil {
		t.Fatal(err)
	}

	ops := append(reserves, store.Op{Key: catalog.KeyNetwork + n.ID, Value: value}, store.Op{Key: catalog.KeyNetworks, Value: []byte(n.ID)})
	if n.Rev, err = h.fake.Store().Txn(t.Context(), store.Txn{Then: ops}); err != nil {
		t.Fatal(err)
	}
	return n
}

// remove removes a network that no container uses.
func (h *host) remove(ctx context.Context, n *catalog.Network) error {
	txn, users, err := h.Clear(ctx, n)
	if err != nil {
		return err
	}
	if len(users) > 0 {
		return apierror.Forbidden("%s is in use: %v", n.Name, users)
	}
	txn.Then = append(txn.Then, store.Op{Key: catalog.KeyNetwork + n.ID, Delete: true}, store.Op{Key: catalog.KeyNetworks, Value: []byte(n.ID)})
	_, err = h.fake.Store().Txn(ctx, txn)
	return err
}

func subnet(t *testing.T, prefix string) netdriver.Subnet {
	t.Helper()
	s, err := ipam.Validate(netdriver.Subnet{Prefix: netip.MustParsePrefix(prefix)})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (h *host) network(ctx context.Context, id string) (*catalog.Network, error) {
	all, _, err := h.cfg.Networks.Global(ctx, false)
	if err != nil {
		return nil, err
	}
	return catalog.Pick(all, id)
}

// run starts a container that has an address of a network.
func (h *host) run(ctx context.Context, network, name string) (netip.Addr, error) {
	return h.runReplica(ctx, network, name, "")
}

// runReplica is run for a container of a service.
func (h *host) runReplica(ctx context.Context, network, name, service string) (netip.Addr, error) {
	n, err := h.network(ctx, network)
	if err != nil {
		return netip.Addr{}, err
	}

	b := &fakeContainer{Container: state.Container{Spec: container.Spec{ID: state.NewID(), Name: name}}}
	b.op.Lock()
	defer b.op.Unlock()

	h.put(b)
	ep := state.Endpoint{ID: state.NewID(), NetworkID: network, Driver: netdriver.TypeOverlay, Global: true}
	p, err := h.Take(ctx, n, ipam.Pools(n.Subnets)[0], netip.Addr{}, User{Container: b.id(), Name: name, Service: service, Endpoint: ep.ID})
	if err != nil {
		h.forget(b)
		return p.Addr(), err
	}

	ep.Address = p
	b.Status = state.Status{Status: container.Status{State: mobycontainer.StateRunning}, Endpoints: []state.Endpoint{ep}}
	return p.Addr(), nil
}

// end removes the container; a crash forgets it before its address is given back.
func (h *host) end(ctx context.Context, network, name string, crash bool) {
	b := h.fakeContainer(name)
	b.op.Lock()
	defer b.op.Unlock()
	endpoints, spec := b.Status.Endpoints, b.Spec
	b.Status.Endpoints = nil
	h.forget(b)
	if crash {
		return
	}
	for _, ep := range endpoints {
		h.Release(ctx, &catalog.Network{ID: network, Scope: catalog.ScopeGlobal}, ep.Address.Addr(), ep.ID)
	}
	h.DropRequests(ctx, &spec)
}

func (h *host) used() map[netip.Addr]string {
	out := map[netip.Addr]string{}
	for _, b := range h.all() {
		for _, a := range b.has() {
			out[a] = b.Spec.Name
		}
	}
	return out
}

// connect has a container, which is made if there is none of that name, ask for an address, and start with it. One that is
// connected stays as it is.
func (h *host) connect(ctx context.Context, networkID, name string, asked netip.Addr) error {
	b := h.fakeContainer(name)
	if b == nil {
		b = &fakeContainer{Container: state.Container{Spec: container.Spec{ID: state.NewID(), Name: name}}}
	}
	if len(b.Spec.Networks) > 0 {
		return nil
	}

	next := b.Spec
	next.Networks = map[string]*network.EndpointSettings{networkID: {IPAMConfig: &network.EndpointIPAMConfig{IPv4Address: asked}}}

	b.op.Lock()
	defer b.op.Unlock()

	var u undo.Steps
	if err := h.Request(ctx, &next, networkID, &u); err != nil {
		return err
	}

	b.Spec = next
	h.put(b)
	h.startLocked(ctx, networkID, b)
	return nil
}

// disconnect ends that.
func (h *host) disconnect(ctx context.Context, b *fakeContainer) {
	b.op.Lock()
	defer b.op.Unlock()
	old := b.Spec
	b.Spec.Networks = nil
	h.DropRequests(ctx, &old)
}

// start gives a container that has asked for an address an endpoint with it.
func (h *host) start(ctx context.Context, networkID string, b *fakeContainer) {
	b.op.Lock()
	defer b.op.Unlock()
	h.startLocked(ctx, networkID, b)
}

func (h *host) startLocked(ctx context.Context, networkID string, b *fakeContainer) {
	set := b.Spec.Networks[networkID]
	if set == nil || len(b.Status.Endpoints) > 0 {
		return
	}

	n, err := h.network(ctx, networkID)
	if err != nil {
		return
	}

	ep := state.Endpoint{ID: state.NewID(), NetworkID: networkID, Driver: netdriver.TypeOverlay, Global: true}
	p, err := h.Take(ctx, n, ipam.Pools(n.Subnets)[0], container.StaticAddress(set, false), User{Container: b.id(), Name: b.Spec.Name, Endpoint: ep.ID, Static: true})
	if err != nil {
		return
	}

	ep.Address = p
	b.Status = state.Status{Status: container.Status{State: mobycontainer.StateRunning}, Endpoints: []state.Endpoint{ep}}
}

// stop ends its endpoint; it goes on requesting the address.
func (h *host) stop(ctx context.Context, networkID string, b *fakeContainer) {
	b.op.Lock()
	defer b.op.Unlock()
	endpoints := b.Status.Endpoints
	b.Status.Endpoints = nil
	for _, ep := range endpoints {
		h.Release(ctx, &catalog.Network{ID: networkID, Scope: catalog.ScopeGlobal}, ep.Address.Addr(), ep.ID)
	}
}
