package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/credentials"
	"github.com/minictl/minictl/cluster/component/lifecycle"
	"github.com/minictl/minictl/cluster/component/partitions"
	"github.com/minictl/minictl/cluster/component/roles"
	"github.com/minictl/minictl/cluster/component/roster"
	"github.com/minictl/minictl/cluster/component/view"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/clocks"
	"github.com/minictl/minictl/cluster/feature/clones"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/endpointsync"
	"github.com/minictl/minictl/cluster/feature/reach"
	"github.com/minictl/minictl/cluster/feature/sealing"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/membership"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/recovery"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
)

// Cluster is this host's part of its cluster, assembled. Hand each consumer only the objects that it needs. All of them
// are safe for concurrent use.
type Cluster struct {
	View       *view.View               // the members and the status, read only
	Peers      *peers.Peers             // calls and streams to other members, and which members are alive
	LocalStore *replica.LocalStore      // this host's copy of the store, with its leader and voters
	Endpoints  *endpointsync.Replicator // the records of all containers' network endpoints
	Clones     *clones.Guard            // detects machines that were started from a copy of a member's disk
	Encryption *encryption.Reconciler   // whether containers' traffic is encrypted, and the hosts' keys for that
	Announcer  *roster.Announcer        // writes this host's node record
	Secrets    *credentials.Secrets     // encrypts and decrypts secrets
	Trust      *credentials.Trust       // join tokens, the CA and this host's certificate
	Partitions *partitions.Tracker      // what remains to be merged after the cluster was split
	Roles      *roles.Changer           // promotion and demotion
	Membership *membership.Membership   // init, join, leave and remove
	Recovery   *recovery.Recovery       // recover, rejoin, backup and restore

	local *local.Host      // this host's key, its saved state and its table of nodes
	ops   *core.Operations // the lock for joins, leaves and the like, and the background goroutines

	// Set by buildFeatures.
	keyring   *keyring.Ring    // the keys that encrypt secrets
	sealer    *sealing.Sealer  // encrypts with those keys, and fetches missing ones
	authority *trust.Manager   // the CA, the join tokens and the gossip keys
	stash     *takeover.Stash  // the objects from a part of a split cluster that this host has given up
	ledger    *takeover.Ledger // the store's record of recoveries from a lost quorum
	clocks    *clocks.Watch    // compares the members' clocks
	reach     *reach.Checker   // finds the address at which other members can reach a host

	// Set by buildComponents.
	roster         *roster.Roster
	roleReconciler *roles.Reconciler
	port           *lifecycle.Port
	lifecycle      *lifecycle.Lifecycle
	addresses      *lifecycle.AddressWatcher

	// Set by buildCommands.
	admitter       *membership.Admitter
	externalJoiner *membership.ExternalJoiner
}

// Open resumes from the state in cfg.Dir. With an empty directory the host is standalone. Open does not wait for other
// members. The host votes and replicates from now on, so that a daemon can be built on it; see Start.
func Open(ctx context.Context, cfg Config) (*Cluster, error) {
	if err := cfg.SetDefaults(); err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}

	c, err := build(ctx, &cfg)
	if err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}
	if err := c.startComponents(); err != nil {
		return nil, errors.Join(fmt.Errorf("open cluster: %w", err), c.Close())
	}
	return c, nil
}

// Handlers are the daemon's callbacks. Each may be nil.
type Handlers struct {
	// OnRecords is called after other hosts' endpoint records on these networks have changed, and before the change is
	// acknowledged. So when the sender's Publish returns, this host already resolves names and forwards packets accordingly.
	OnRecords func(ctx context.Context, networks []string) error
	// OnMembers is called by Start, and then after a member joined, left, failed or changed. Calls do not overlap.
	OnMembers func()
	// Yield commits or refuses another member's transaction that takes container IP addresses which this host has
	// reserved.
	Yield replica.YieldFunc
	// Tunnel applies the cluster's encryption to this host's network.
	Tunnel encryption.Tunnel
	// Calls are the requests that the daemon serves to members, including this host.
	Calls rpc.Handlers
	// HostAnswers keeps the endpoint records of a member behind NAT in effect while only the member's daemon is down.
	HostAnswers peers.HostAnswers
}

// Start connects the daemon. Until then, members that call the daemon are told that it is starting, and their endpoint
// records are stored but not acknowledged. The first call of OnMembers must therefore apply all records.
func (c *Cluster) Start(h Handlers) {
	c.Peers.Serve(h.Calls)
	c.Peers.SetHostAnswers(h.HostAnswers)
	c.LocalStore.ServeYield(h.Yield)
	c.Endpoints.Start(endpointsync.Handlers{OnRecords: h.OnRecords, OnMembers: h.OnMembers})
	c.Encryption.Start(h.Tunnel)
}

// startComponents launches the background goroutines, and opens the control port if this host is in a cluster.
func (c *Cluster) startComponents() error {
	// Members count as down until they are heard, except the members whose saved endpoint records are back in effect.
	expectedMembers := c.Endpoints.Resume()
	c.Peers.Liveness.MarkAbsentDown(expectedMembers...)
	c.ops.Go(c.Peers.Liveness.Run)

	// A machine that starts at a new address may be a clone, so the clone guard must know before the port opens.
	changedAddresses := c.addresses.ScanInterfaces()
	if err := c.Clones.Start(c.ops.Context(), len(changedAddresses) > 0); err != nil {
		return err
	}

	watchers := map[string]func(<-chan []store.Event){
		keyspace.NodePrefix: c.roster.WatchNodes,
		keyspace.GossipKeys: c.Trust.WatchGossipKeys,
		keyspace.CA:         c.Trust.WatchAuthority,
		keyspace.Epochs:     c.Partitions.WatchEpochs,
		keyspace.SealingKey: c.Secrets.WatchSealingKey,
	}
	for prefix, watch := range watchers {
		batches, err := c.LocalStore.Store().Watch(c.ops.Context(), prefix)
		if err != nil {
			return err
		}
		c.ops.Go(func(context.Context) { watch(batches) })
	}

	c.ops.Go(c.Endpoints.Run)
	c.ops.Go(c.Announcer.Run)
	c.ops.Go(c.clocks.Run)
	c.ops.Go(c.Trust.RunRotations)
	c.ops.Go(c.Trust.RunManagerRenewal)
	c.ops.Go(c.Trust.RunRoleRenewal)
	c.ops.Go(c.Secrets.RunKeyFetcher)
	c.ops.Go(c.Encryption.Run)
	c.ops.Go(c.Roles.RunVoterReconciler)
	c.ops.Go(c.roleReconciler.Run)
	c.ops.Go(c.roster.WatchVoters)
	c.ops.Go(c.addresses.WatchInterfaces)
	c.ops.Go(c.addresses.WatchPublicAddress)
	c.ops.Go(c.Recovery.FollowTakeovers)
	c.ops.Go(c.LocalStore.Histories.Run)

	err := c.resumeMembership()
	// Start the clone guard last, because it may call resumeMembership itself, through applyStanding.
	c.ops.Go(c.Clones.Run)
	return err
}

// resumeMembership opens the control port, unless this host is standalone or may be a clone.
func (c *Cluster) resumeMembership() error {
	state := c.local.State()
	if mayBeClone := state.Standing != machine.Host; mayBeClone {
		return nil
	}
	if usesExternalStore := state.Store != ""; usesExternalStore {
		return c.externalJoiner.Start()
	}
	if state.Clustered {
		c.lifecycle.Resume()
	}
	return nil
}

// applyStanding is called by the clone guard when it has decided on this machine's standing: whether the machine is the real
// member id or a clone. update puts the standing into the state. applyStanding opens or closes the port and the store to match.
func (c *Cluster) applyStanding(ctx context.Context, id NodeID, update func(*statedir.State)) error {
	c.ops.Lock()
	defer c.ops.Unlock()

	if err := errors.Join(ctx.Err(), c.ops.ClosingErr()); err != nil {
		return err
	}
	if c.local.Self().ID != id {
		return nil // this host has taken another identity meanwhile
	}
	defer c.Endpoints.NotifyMembers()

	saveErr := c.local.Update(update)
	if c.local.State().Standing != machine.Host {
		// With its port and its store closed, a clone neither votes nor writes nor announces.
		c.Peers.StopSession()
		c.Peers.Liveness.MarkAbsentDown()
		return errors.Join(saveErr, c.LocalStore.CloseBackend())
	}

	// Opening the store saves the state again, so saveErr does not matter here.
	if err := c.lifecycle.OpenStoreOrRetry(); err != nil {
		return err
	}
	return c.resumeMembership()
}

// Close stops this host's participation without leaving the cluster. Other members see the host fail, and its endpoint
// records return with the next Open.
func (c *Cluster) Close() error {
	if !c.ops.BeginClose() {
		return nil
	}
	defer c.ops.EndClose()

	if group, ok := c.LocalStore.Members.Voters(); ok {
		group.HandOver(c.ops.Context()) // if this host leads, another voter becomes the leader
	}
	c.ops.CancelBackground()
	c.Peers.StopSession()
	return c.LocalStore.Close()
}
