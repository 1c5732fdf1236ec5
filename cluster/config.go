package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/external"
)

// Config configures a Cluster.
type Config struct {
	Dir     string // holds all persistent state; see package statedir
	Name    string // of this host, unique in a cluster; default: the host name
	Version string // of the daemon
	Log     *slog.Logger
	// Addresses lets this host follow its interfaces to new addresses. If nil, it waits for the old ones to return.
	Addresses Addresses
	// Machine returns the marks of this machine. If nil, a copy of this host is told only by its address.
	Machine func() machine.Marks
	// Now is the wall clock. Nil means time.Now.
	Now func() time.Time
	// Earliest is a time that has passed. A clock that shows less was never set.
	Earliest time.Time
	// Step, if set, is called at each step of Init, Join, Leave and admission. An error fails the step. It is for
	// tests.
	Step func(name string) error
	// Witness makes this host vote but run no containers.
	Witness bool
	// External, if set, is an external store that replaces raft.
	External *External
	// Network is the network between members. Nil means the kernel's.
	Network transport.Network
	// Kinds declares what the daemon stores, beyond kinds.Base. No other key can be written.
	Kinds kinds.Table
	// Lacking, if set, tells a host that is about to rejoin which part of its work the store lacks.
	Lacking func(context.Context, store.Store, readmit.Work) (readmit.Work, error)
	// BeforeRejoin, if set, gets the store and epoch that a host is about to give up, if it is or becomes a worker. An error stops it.
	BeforeRejoin func(ctx context.Context, s store.Store, self NodeID, epoch string) error
}

// External describes an external store that replaces raft.
type External struct {
	Name string // its address, safe to display
	Dial func() (external.Remote, error)
	// Advertise returns the addresses to advertise. It is retried on error, because at boot the interface may not be
	// up.
	Advertise func() (InitOptions, error)
}

func (cfg *Config) setDefaults() (err error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Network == nil {
		cfg.Network = transport.Kernel{}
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
		cfg.Name, err = os.Hostname()
	}

	cfg.Kinds = append(kinds.Base(), cfg.Kinds...)
	return cmp.Or(err, cfg.Kinds.Check())
}

// step runs do unless Config.Step fails the named step.
func (cfg *Config) step(name string, do func() error) error {
	if err := cfg.Step(name); err != nil {
		return err
	}
	return do()
}

// errExternal returns the error for a raft-only command if an external store is configured, and otherwise nil.
func (cfg *Config) errExternal(verb string) error {
	if cfg.External == nil {
		return nil
	}
	return fmt.Errorf("%s cluster: this host's daemon was started with --cluster-store %s: "+
		"hosts join that cluster by starting with this flag, without init, join or token, and workers by `minictl cluster token --role worker`. "+
		"For a cluster without that store start the daemon without the flag: %w",
		verb, cfg.External.Name, errdefs.ErrFailedPrecondition)
}

// Handlers are how a daemon serves the other members and follows them. Each may be nil.
type Handlers struct {
	// OnRecords is called after other hosts' records on these networks have changed and before the change is
	// acknowledged. So when the sender's Publish returns, this host already resolves names and forwards packets
	// accordingly.
	OnRecords func(ctx context.Context, networks []string) error
	// OnMembers is called by Start, and then after a member joined, left, failed or changed. Calls do not overlap.
	OnMembers func()
	// Yield commits or refuses another member's transaction that takes addresses from this host.
	Yield replica.YieldFunc
	// Tunnel follows the cluster's encryption.
	Tunnel encryption.Tunnel

	// Calls are what members, this host among them, can ask of it.
	Calls rpc.Handlers
	// HostAnswers keeps the records of a dial-out member in effect while only its daemon is away.
	HostAnswers peers.HostAnswers
}
