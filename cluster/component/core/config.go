package core

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"time"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/external"
)

// Config configures this host's part of a cluster.
type Config struct {
	Dir     string // holds all persistent state; see package statedir
	Name    string // this host's name, unique in a cluster; default: the host name
	Version string // the daemon's version
	Log     *slog.Logger
	// Addresses lets this host follow its interfaces to new addresses. If nil, the host waits for the old addresses to return.
	Addresses Addresses
	// Machine returns the identifiers that tell this machine from a clone with the same disk. If nil, a clone is recognized
	// only by its address.
	Machine func() machine.Marks
	// Now is the wall clock. Nil means time.Now.
	Now func() time.Time
	// Earliest is a time that is known to have passed. A clock that shows an earlier time was never set.
	Earliest time.Time
	// Step lets tests inject failures. If set, it is called at each named step of an init, join, rejoin, leave or admission.
	// An error fails the step, except in a leave that the other members already know of.
	Step func(name string) error
	// Protocol lets tests make a daemon that the others refuse. Zero means node.Protocol.
	Protocol int
	// IsSettled returns false while an upgrade may go back, or has not migrated the store. Optional.
	IsSettled func() bool
	// Rebooted says that the endpoints which an earlier daemon has published no longer exist.
	Rebooted bool
	// Witness makes this host vote but run no containers.
	Witness bool
	// External, if set, is an external store that replaces raft.
	External *External
	// Network is the network between members. Nil means the kernel's.
	Network transport.Network
	// Kinds declares the keys that the daemon stores, in addition to kinds.Base. No other key can be written.
	Kinds kinds.Table
	// Migrate returns records from outside the store in today's form, with keyspace.Format: those of a backup, and those that a host
	// brings from an abandoned partition. If it is nil, they are taken as they are.
	Migrate func(ctx context.Context, pairs []store.Pair, sealer *keyring.Set) ([]store.Pair, error)

	// The last two fields concern a rejoin. After `cluster recover` has split a cluster, a host rejoins by giving up its own
	// store for that of the other part.

	// Lacking, if set, is called on a manager of that other part. It receives the rejoining host's tasks, services and networks, and
	// returns the ones that the manager's store does not know, so that the user can be told what the rejoin will stop.
	Lacking func(context.Context, store.Store, readmit.Work) (readmit.Work, error)
	// BeforeRejoin, if set, is called on a host that is or becomes a worker, before the host discards its store to rejoin the
	// cluster. It receives that store and its epoch, the generation of the store that each recovery from a lost quorum
	// starts anew. An error aborts the rejoin.
	BeforeRejoin func(ctx context.Context, s store.Store, self node.ID, epoch string) error
}

// External describes an external store (etcd, Consul or ZooKeeper) that replaces raft.
type External struct {
	Name string // the store's address, safe to display
	Dial func() (external.Remote, error)
	// Advertise returns the addresses to advertise. It is retried on error, because at boot the interface may not be up.
	Advertise func() (InitOptions, error)
}

// Addresses looks up this host's interface addresses. A node is identified by its key, so its address may change.
type Addresses interface {
	// Interface returns the name of the interface that has addr.
	Interface(addr netip.Addr) (name string, ok bool)
	// Address returns an address of iface in the same family as like.
	Address(iface string, like netip.Addr) (addr netip.Addr, ok bool)
}

// SetDefaults fills in the unset fields, adds kinds.Base to Kinds, and validates Kinds.
func (cfg *Config) SetDefaults() error {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Network == nil {
		cfg.Network = transport.Kernel{}
	}
	if cfg.Protocol == 0 {
		cfg.Protocol = node.Protocol
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Machine == nil {
		cfg.Machine = func() machine.Marks { return machine.Marks{} }
	}
	if cfg.Step == nil {
		cfg.Step = func(string) error { return nil }
	}
	if cfg.Name == "" {
		name, err := os.Hostname()
		if err != nil {
			return err
		}
		cfg.Name = name
	}

	cfg.Kinds = append(kinds.Base(), cfg.Kinds...)
	return cfg.Kinds.Check()
}

// RunStep calls run, unless a test fails the named step through Config.Step.
func (cfg *Config) RunStep(name string, run func() error) error {
	if err := cfg.Step(name); err != nil {
		return err
	}
	return run()
}

// HasAddress reports whether one of this host's interfaces is known to have addr.
func (cfg *Config) HasAddress(addr netip.Addr) bool {
	if cfg.Addresses == nil {
		return false
	}
	_, found := cfg.Addresses.Interface(addr)
	return found
}
