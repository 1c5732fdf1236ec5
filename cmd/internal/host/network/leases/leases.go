// Package leases chooses endpoints' addresses, and records who has which.
//
// On a local network that is a table in memory (local.go). On a global network an address is a key in the cluster's
// store, address/<network>/<ip>, and the host that creates the key has the address (global.go). The lowest free address
// is taken first, but services' former addresses come last (history.go).
//
// Containers must also start while the cluster has no leader. So every host has a reserve on each network: addresses
// whose keys name the host but no container. The host lists them in its own state, and assigns them without asking
// (reserve.go).
//
// One rule ensures that no address is assigned twice: only the host that a key names deletes the key, and it strikes
// the address off its own list first. So whichever messages are lost or late, an address on a host's list is that
// host's in the store. The exception is a replica's fixed or kept address, which follows it off a dead host (fixed.go, keep.go).
//
// After a crash, a time without a leader or a recovery, a Reconciler compares keys, containers and the list, and corrects
// the differences. It applies the result of plan.go, which is pure.
package leases

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/wait"
)

// attempts bounds how often a transaction is retried because another host wrote first.
const attempts = 100

// Cluster knows this host and the other members.
type Cluster interface {
	Epoch() string
	Standing() machine.Standing
	Self() cluster.Node
	Members() []cluster.Member
}

// LocalStore is this host's copy of the cluster's store.
type LocalStore interface {
	Store() store.Store
	// WithLeader returns a context for requests to the store. It ends once it is clear that there is no leader.
	WithLeader(ctx context.Context, doubt time.Duration) (context.Context, context.CancelFunc)
	// Yield asks another host to run a transaction that takes one of its addresses; see [Leases.Yield].
	Yield(ctx context.Context, owner cluster.NodeID, t store.Txn) (store.Revision, error)
}

// Records holds the endpoint records of all hosts.
type Records interface {
	Records(network string) []cluster.Owned
}

// Takeover is the state of a cluster that was recovered without some of its hosts.
type Takeover interface {
	// RecoveryPending reports whether hosts are missing that may be assigning addresses on their own.
	RecoveryPending() bool
	// Settled tells the cluster that this host's addresses are in the store.
	Settled(ctx context.Context, epoch string) error
}

// Containers lists this host's containers.
type Containers interface {
	Records() []state.Container
}

// Config holds the dependencies of a [Leases].
type Config struct {
	Log        *slog.Logger
	NodeName   string
	State      *state.DB
	Networks   *catalog.Catalog
	Cluster    Cluster
	LocalStore LocalStore
	Records    Records
	Takeover   Takeover
	Containers Containers
	// Explain turns an error of the store into an error for the user, with the missing hosts and advice.
	Explain func(what string, err error) error
	// Witness is a host that only votes: it has no addresses.
	Witness bool
}

// Leases gives addresses to this host's endpoints, and takes them back.
type Leases struct {
	Local *LocalTable

	cfg       Config
	reserve   *reserve
	conflicts conflicts
	claiming  claiming
	wake      wait.Wakeup
}

// New reads this host's reserves.
func New(cfg Config) (*Leases, error) {
	r, err := openReserve(cfg)
	if err != nil {
		return nil, err
	}
	local := &LocalTable{nodeName: cfg.NodeName, containers: cfg.Containers, holders: map[string]map[netip.Addr]string{}}
	return &Leases{
		Local: local, cfg: cfg, reserve: r, claiming: claiming{addresses: map[networkAddress]bool{}}, wake: wait.NewWakeup(),
	}, nil
}

// User identifies the container that an address is for.
type User struct {
	Container, Name string
	Service         string // by name, if the container is a replica
	Endpoint        string // empty: the container does not run, and only asks for the address
	Static          bool   // a user has chosen the address
}

// UserOf returns a container as the User of an address.
func UserOf(spec *container.Spec, endpoint string, static bool) User {
	_, service := object.ServiceOf(spec)
	return User{Container: spec.ID, Name: spec.Name, Service: service, Endpoint: endpoint, Static: static}
}

// lease returns a user's lease on this host.
func (l *Leases) lease(u User) lease {
	return lease{Node: l.self(), Endpoint: u.Endpoint, Container: u.Container, Name: u.Name, Service: u.Service, Static: u.Static}
}

func (l *Leases) self() string { return string(l.cfg.Cluster.Self().ID) }

func (l *Leases) isMember(id string) bool {
	return slices.ContainsFunc(l.cfg.Cluster.Members(), func(m cluster.Member) bool { return string(m.ID) == id })
}

func (l *Leases) nodeName(id string) string { return cluster.NameOf(l.cfg.Cluster.Members(), id) }

// Take leases the requested address of a pool to an endpoint, or else the lowest free one.
func (l *Leases) Take(ctx context.Context, n *catalog.Network, pool ipam.Pool, asked netip.Addr, u User) (netip.Prefix, error) {
	if asked.IsValid() {
		if err := pool.Check(asked); err != nil {
			return netip.Prefix{}, err
		}
	}
	a, err := l.take(ctx, n, pool, asked, l.lease(u))
	if err != nil {
		return netip.Prefix{}, err
	}
	s, _ := pool.Holding(a)
	return netip.PrefixFrom(a, s.Prefix.Bits()), nil
}

// Note records a lease for an address that a plugin chose.
func (l *Leases) Note(ctx context.Context, n *catalog.Network, pool ipam.Pool, a netip.Addr, u User) error {
	_, err := l.take(ctx, n, pool, a, l.lease(u))
	return err
}

func (l *Leases) take(ctx context.Context, n *catalog.Network, pool ipam.Pool, asked netip.Addr, want lease) (netip.Addr, error) {
	if n.Global() {
		return l.takeGlobal(ctx, n, pool, asked, want)
	}
	return l.Local.take(n, pool, asked, want.Endpoint)
}

// Release frees an endpoint's address. Without a leader, Run does it later.
func (l *Leases) Release(ctx context.Context, n *catalog.Network, a netip.Addr, endpoint string) {
	switch {
	case !a.IsValid():
	case n.Global():
		l.giveBack(ctx, n.ID, a, ending{endpoint: endpoint})
	default:
		l.Local.release(n, a, endpoint)
	}
}

// Used returns a network's addresses that are not free, and the reserved ones among them by host.
// shown are the addresses in endpoint records, which include those assigned without a leader.
func (l *Leases) Used(ctx context.Context, n *catalog.Network, shown []netip.Addr) (used []netip.Addr, reserves map[string][]netip.Addr, err error) {
	if !n.Global() {
		return l.Local.used(n), nil, nil
	}

	held, err := l.known(ctx, n.ID)
	if err != nil {
		return nil, nil, err
	}

	for a := range held {
		used = append(used, a)
	}
	for _, a := range shown {
		if h, ok := held[a]; !ok {
			used = append(used, a)
		} else if h.reserved() {
			delete(held, a)
		}
	}
	return used, inReserve(held, l.nodeName), nil
}

// requestedOn returns the static addresses of this host's containers on a network, running or not. They are never chosen
// automatically.
func requestedOn(n *catalog.Network, containers Containers) map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	for _, c := range containers.Records() {
		for key, set := range c.Spec.Networks {
			if !n.CalledBy(key) {
				continue
			}
			for _, a := range container.StaticAddresses(set) {
				out[a] = true
			}
		}
	}
	return out
}
