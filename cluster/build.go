package cluster

import (
	"context"
	"log/slog"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/credentials"
	"github.com/minictl/minictl/cluster/component/lifecycle"
	"github.com/minictl/minictl/cluster/component/partitions"
	"github.com/minictl/minictl/cluster/component/roles"
	"github.com/minictl/minictl/cluster/component/roster"
	"github.com/minictl/minictl/cluster/component/view"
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
	"github.com/minictl/minictl/cluster/membership"
	"github.com/minictl/minictl/cluster/network/liveness"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/recovery"
	"github.com/minictl/minictl/cluster/replica"
)

// build loads this host's state, opens its local store, and constructs the other objects on top of them, lowest layer first.
func build(ctx context.Context, cfg *Config) (*Cluster, error) {
	log := cfg.Log.With("component", "cluster")
	host, err := local.Load(statedir.Dir(cfg.Dir), Node{Name: cfg.Name, Version: cfg.Version, Witness: cfg.Witness}, log)
	if err != nil {
		return nil, err
	}

	members := peers.New(host, peers.Config{Network: cfg.Network, Log: cfg.Log, Version: cfg.Version, Protocol: cfg.Protocol})
	storeConfig := replica.Config{Log: cfg.Log, Kinds: cfg.Kinds, IsSettled: cfg.IsSettled}
	if cfg.External != nil {
		storeConfig.External = &replica.External{Name: cfg.External.Name, Dial: cfg.External.Dial}
	}
	localStore, err := replica.Open(ctx, host, members, storeConfig)
	if err != nil {
		return nil, err
	}

	c := &Cluster{Peers: members, LocalStore: localStore, local: host, ops: core.NewOperations()}
	c.buildFeatures(cfg, log)
	env := &core.Env{
		Config:     cfg,
		Log:        log,
		Ops:        c.ops,
		Local:      c.local,
		Peers:      c.Peers,
		LocalStore: c.LocalStore,
		Store:      c.LocalStore.Store(),
		Endpoints:  c.Endpoints,
		Clocks:     c.clocks,
		Clones:     c.Clones,
	}
	c.buildComponents(env)
	c.buildCommands(env)
	return c, nil
}

// buildFeatures constructs the objects of the packages in cluster/feature.
func (c *Cluster) buildFeatures(cfg *Config, log *slog.Logger) {
	dir := c.local.Dir()
	clusterStore := c.LocalStore.Store()
	host := hostWithPeers{c.local, c.Peers}

	// The keyring holds the keys that encrypt ("seal") secrets. After an error, the ring is empty but usable.
	ring, err := keyring.Load(dir.Keyring())
	if err != nil {
		log.Error("cannot read the sealing keys; will fetch them from other members", "err", err)
	}
	c.keyring = ring
	c.sealer = sealing.New(ring, clusterStore, host, log)
	c.authority = trust.New(clusterStore, host, cfg.Now, log)
	// A takeover (`cluster recover`) can split the cluster. The stash is a file with the objects of a part that this
	// host has given up, and the ledger is the store's record of takeovers.
	c.stash = takeover.NewStash(dir.Stash())
	migration := takeover.Migration{Run: cfg.Migrate, Keys: ring, Kinds: cfg.Kinds}
	c.ledger = takeover.NewLedger(clusterStore, c.stash, hostWithStore{c.local, c.LocalStore}, migration, log)

	c.Endpoints = endpointsync.New(host, endpointsync.Config{
		Dir: dir, Incarnation: c.local.State().Incarnation, Rebooted: cfg.Rebooted, Log: log,
	})
	c.Peers.Liveness.Notify(func(change liveness.Change) {
		if change.Now.Alive() && !change.Was.Alive() {
			c.Peers.ForgetSighting(change.ID) // the member is no longer in another part of a split cluster
		}
		c.Endpoints.StateChanged(change)
	})

	c.Clones = clones.New(clones.Config{
		Local:   c.local,
		Peers:   c.Peers,
		Network: cfg.Network,
		Log:     log,
		Marks:   cfg.Machine,
		Has:     cfg.HasAddress,
		Become:  c.applyStanding,
	})
	c.clocks = clocks.New(clocks.Config{
		Host:     host,
		Now:      cfg.Now,
		Earliest: cfg.Earliest,
		File:     dir.Clock(),
		Synced:   clocks.Synced,
		Log:      log,
	})
	c.Encryption = encryption.New(encryption.Config{Host: host, Store: clusterStore, Log: log, Leads: c.LocalStore.Leads})
	c.reach = reach.New(reach.Config{
		Network:    cfg.Network,
		Log:        log,
		Local:      c.local,
		Peers:      c.Peers,
		Leader:     c.LocalStore.Leader,
		CheckToken: c.authority.CheckToken,
	})
}

// buildComponents constructs the objects of the packages in cluster/component.
func (c *Cluster) buildComponents(env *core.Env) {
	c.View = view.New(env, c.ledger)
	c.Partitions = partitions.NewTracker(env, c.ledger)
	c.Secrets = credentials.NewSecrets(c.ops, c.sealer)
	c.Trust = credentials.NewTrust(env, c.authority, c.Partitions)
	c.roster = roster.New(env)
	c.Announcer = roster.NewAnnouncer(env)
	c.roleReconciler = roles.NewReconciler(env, c.keyring, c.sealer, c.roster, c.Trust)
	c.Roles = roles.NewChanger(env, c.roster, c.roleReconciler)

	c.port = lifecycle.NewPort(env, c.Trust, c.portServices)
	c.lifecycle = lifecycle.New(env, lifecycle.Config{
		Keyring:    c.keyring,
		Announcer:  c.Announcer,
		Roster:     c.roster,
		Partitions: c.Partitions,
		Port:       c.port,
	})
	c.addresses = lifecycle.NewAddressWatcher(env, c.port, c.lifecycle, c.reach)
}

// buildCommands constructs the objects of the packages membership and recovery.
func (c *Cluster) buildCommands(env *core.Env) {
	readmission := readmit.New(readmit.Config{
		Log:       env.Log,
		Local:     c.local,
		Store:     env.Store,
		Ledger:    c.ledger,
		Authority: c.authority,
		Accepted:  c.Partitions.CheckAccepted,
		AddPast:   c.Peers.AddPast,
		Lacking:   env.Config.Lacking,
	})
	c.admitter = membership.NewAdmitter(env, c.keyring, c.authority, c.ledger, readmission)

	joinClient := membership.NewJoinClient(env, c.roster)
	membershipConfig := membership.Config{
		Keyring:    c.keyring,
		Authority:  c.authority,
		View:       c.View,
		Partitions: c.Partitions,
		Roster:     c.roster,
		Announcer:  c.Announcer,
		Port:       c.port,
		Lifecycle:  c.lifecycle,
		Addresses:  c.addresses,
		JoinClient: joinClient,
	}
	c.Membership = membership.New(env, membershipConfig)
	c.externalJoiner = membership.NewExternalJoiner(env, membershipConfig, c.admitter)

	c.Recovery = recovery.New(env, recovery.Config{
		Keyring:    c.keyring,
		Stash:      c.stash,
		Ledger:     c.ledger,
		View:       c.View,
		Partitions: c.Partitions,
		Port:       c.port,
		Lifecycle:  c.lifecycle,
		JoinClient: joinClient,
	})
}

// hostWithPeers implements endpointsync.Host, clocks.Host, sealing.Members, trust.Host and encryption.Host.
type hostWithPeers struct {
	*local.Host
	*peers.Peers
}

// hostWithStore implements takeover.Host.
type hostWithStore struct {
	*local.Host
	localStore *replica.LocalStore
}

func (h hostWithStore) Backend() takeover.Backend { return h.localStore.Backend() }
