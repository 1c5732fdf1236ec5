package cluster

import (
	"context"
	"log/slog"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/clocks"
	"github.com/minictl/minictl/cluster/feature/clones"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/endpointsync"
	"github.com/minictl/minictl/cluster/feature/reach"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/feature/sealing"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/network/liveness"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// build opens the state and the replica, and assembles the objects on top of them.
func build(ctx context.Context, cfg *Config) (*Cluster, error) {
	log := cfg.Log.With("component", "cluster")
	host, err := local.Load(statedir.Dir(cfg.Dir), Node{Name: cfg.Name, Version: cfg.Version, Witness: cfg.Witness}, log)
	if err != nil {
		return nil, err
	}

	others := peers.New(host, peers.Config{Network: cfg.Network, Log: cfg.Log})
	storage := replica.Config{Log: cfg.Log, Kinds: cfg.Kinds}
	if x := cfg.External; x != nil {
		storage.External = &replica.External{Name: x.Name, Dial: x.Dial}
	}
	rep, err := replica.Open(ctx, host, others, storage)
	if err != nil {
		return nil, err
	}

	c := &Cluster{Peers: others, LocalStore: rep, local: host, ops: newOperations()}
	c.assemble(cfg, log)
	return c, nil
}

// assemble builds each object from those before it.
func (c *Cluster) assemble(cfg *Config, log *slog.Logger) {
	dir, st, host := c.local.Dir(), c.LocalStore.Store(), connectedHost{c.local, c.Peers}
	ring, err := keyring.Load(dir.Keyring())
	if err != nil {
		log.Error("cannot read the sealing keys; will fetch them from other members", "err", err)
	}

	sealer := sealing.New(ring, st, host, log)
	authority := trust.New(st, host, cfg.Now, log)
	stash := takeover.NewStash(dir.Stash())
	ledger := takeover.NewLedger(st, stash, replicatingHost{c.local, c.LocalStore}, log)
	c.Endpoints = endpointsync.New(host, endpointsync.Config{Dir: dir, Incarnation: c.local.State().Incarnation, Log: log})
	c.Peers.Liveness.Notify(func(change liveness.Change) {
		if change.Now.Alive() && !change.Was.Alive() {
			c.Peers.ForgetSighting(change.ID)
		}
		c.Endpoints.StateChanged(change)
	})

	c.Clones = clones.New(clones.Config{
		Local: c.local, Peers: c.Peers, Network: cfg.Network, Log: log, Marks: cfg.Machine, Has: cfg.hasAddress, Become: c.become,
	})

	l := &layers{cfg: cfg, log: log, ops: c.ops, local: c.local, peers: c.Peers, replica: c.LocalStore, store: st, presence: c.Endpoints}
	l.clocks = clocks.New(clocks.Config{Host: host, Now: cfg.Now, Earliest: cfg.Earliest, File: dir.Clock(), Synced: clocks.Synced, Log: log})
	l.clones = c.Clones
	c.View = &View{layers: l, ledger: ledger}
	c.Announcer = &Announcer{layers: l, due: wait.NewWakeup()}
	c.Secrets = &Secrets{ops: c.ops, sealer: sealer}
	c.Encryption = encryption.New(encryption.Config{Host: host, Store: st, Log: log, Leads: c.LocalStore.Leads})
	c.Partitions = &Partitions{layers: l, ledger: ledger}
	c.Trust = &Trust{layers: l, authority: authority, partitions: c.Partitions}
	c.roster = &roster{layers: l}

	own := &ownRole{layers: l, ring: ring, sealer: sealer, roster: c.roster, trust: c.Trust}
	c.Roles = &Roles{layers: l, roster: c.roster, own: own, turn: make(chan struct{}, 1)}
	desk := readmit.New(readmit.Config{
		Log: log, Local: c.local, Store: st, Ledger: ledger, Authority: authority, Accepted: c.Partitions.checkAccepted,
		AddPast: c.Peers.AddPast, Lacking: cfg.Lacking,
	})
	admitter := &admission{layers: l, ring: ring, authority: authority, ledger: ledger, desk: desk}
	dialer := reach.New(reach.Config{
		Network: cfg.Network, Log: log, Local: c.local, Peers: c.Peers, Leader: c.LocalStore.Leader, CheckToken: authority.CheckToken,
	})
	srv := &server{
		layers: l, sealer: sealer, authority: authority, trust: c.Trust, roster: c.roster, roles: c.Roles, admission: admitter,
		reach: dialer, encryption: c.Encryption,
	}
	c.lifecycle = &lifecycle{layers: l, ring: ring, announcer: c.Announcer, partitions: c.Partitions, roster: c.roster, server: srv}
	c.addresses = &addressWatcher{layers: l, lifecycle: c.lifecycle, reach: dialer}
	c.enlister = &enlister{layers: l, authority: authority, announcer: c.Announcer, admission: admitter, server: srv}

	c.Membership = &Membership{
		layers: l, ring: ring, authority: authority, view: c.View, partitions: c.Partitions, server: srv,
		lifecycle: c.lifecycle, addresses: c.addresses,
	}
	c.Recovery = &Recovery{
		layers: l, ring: ring, stash: stash, ledger: ledger, view: c.View, partitions: c.Partitions, server: srv, lifecycle: c.lifecycle,
		membership: c.Membership,
	}
}

// layers is what the objects of this package stand on. What one needs of another it names in its own fields.
type layers struct {
	cfg      *Config
	log      *slog.Logger
	ops      *operations
	local    *local.Host
	peers    *peers.Peers
	replica  *replica.LocalStore
	store    store.Store
	presence *endpointsync.Replicator
	clocks   *clocks.Watch
	clones   *clones.Guard
}

// connectedHost implements endpointsync.Host, clocks.Host, sealing.Members, trust.Host and encryption.Host.
type connectedHost struct {
	*local.Host
	*peers.Peers
}

// replicatingHost implements takeover.Host.
type replicatingHost struct {
	*local.Host
	replica *replica.LocalStore
}

func (h replicatingHost) Replica() takeover.Replica { return h.replica.Backend() }
