package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/feature/clones"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/endpointsync"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
)

// Cluster is this host's part of its cluster, assembled. Hand each consumer only the objects that it needs. All of them
// are safe for concurrent use.
type Cluster struct {
	View       *View
	Peers      *peers.Peers
	LocalStore *replica.LocalStore
	Endpoints  *endpointsync.Replicator
	Clones     *clones.Guard
	Announcer  *Announcer
	Secrets    *Secrets
	Partitions *Partitions
	Trust      *Trust
	Roles      *Roles
	Encryption *encryption.Reconciler
	Membership *Membership
	Recovery   *Recovery

	local     *local.Host
	ops       *operations
	roster    *roster
	lifecycle *lifecycle
	enlister  *enlister
	addresses *addressWatcher
}

// Open resumes from the state in cfg.Dir. An empty directory becomes a cluster of one. Open does not wait for other
// members. The host votes and replicates from now on, so that a daemon can be built on it; see Start.
func Open(ctx context.Context, cfg Config) (*Cluster, error) {
	if err := errors.Join(cfg.setDefaults(), os.MkdirAll(cfg.Dir, 0o700)); err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}

	c, err := build(ctx, &cfg)
	if err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}
	if err := c.run(); err != nil {
		return nil, errors.Join(fmt.Errorf("open cluster: %w", err), c.Close())
	}
	return c, nil
}

// Start connects the daemon. Until then, members that need it are told that it is starting, and their records are
// stored but not acknowledged. The first call of OnMembers must therefore apply all records.
func (c *Cluster) Start(h Handlers) {
	c.Peers.Serve(h.Calls)
	c.Peers.SetHostAnswers(h.HostAnswers)
	c.LocalStore.ServeYield(h.Yield)
	c.Endpoints.Start(endpointsync.Handlers{OnRecords: h.OnRecords, OnMembers: h.OnMembers})
	c.Encryption.Start(h.Tunnel)
}

// run launches the background goroutines, and listens if this host is clustered.
func (c *Cluster) run() error {
	c.Peers.Liveness.GiveUp(c.Endpoints.Resume()...)
	c.ops.spawn(c.Peers.Liveness.Run)
	if err := c.Clones.Start(c.ops.ctx, len(c.addresses.checkInterfaces()) > 0); err != nil {
		return err
	}

	for prefix, follow := range map[string]func(<-chan []store.Event){
		keyspace.NodePrefix: c.roster.watchNodes,
		keyspace.GossipKeys: c.Trust.watchKeys,
		keyspace.CA:         c.Trust.watchAuthority,
		keyspace.Epochs:     c.Partitions.watchEpochs,
		keyspace.SealingKey: c.Secrets.watchSealing,
	} {
		batches, err := c.LocalStore.Store().Watch(c.ops.ctx, prefix)
		if err != nil {
			return err
		}
		c.ops.spawn(func(context.Context) { follow(batches) })
	}

	c.ops.spawn(c.Endpoints.Run)
	c.ops.spawn(c.Announcer.keepRecord)
	c.ops.spawn(c.View.clocks.Run)
	c.ops.spawn(c.Trust.keepRotating)
	c.ops.spawn(c.Trust.keepCertificate)
	c.ops.spawn(c.Trust.keepSigned)
	c.ops.spawn(c.Secrets.fetchMissed)
	c.ops.spawn(c.Encryption.Run)
	c.ops.spawn(c.Roles.keepVoters)
	c.ops.spawn(c.Roles.own.follow)
	c.ops.spawn(c.roster.watchVoters)
	c.ops.spawn(c.addresses.keepAddress)
	c.ops.spawn(c.addresses.keepPublicAddress)
	c.ops.spawn(c.Recovery.followTakeovers)
	c.ops.spawn(c.LocalStore.CompareHistories)

	defer c.ops.spawn(c.Clones.Run) // after takePart, which it may call itself
	return c.takePart()
}

// Close stops this host's participation without leaving the cluster. Other members see it fail, and its records return
// with the next Open.
func (c *Cluster) Close() error {
	if !c.ops.beginClose() {
		return nil
	}
	defer c.ops.endClose()

	if g, ok := c.LocalStore.Voters(); ok {
		g.HandOver(c.ops.ctx)
	}
	c.ops.cancel()
	c.Peers.StopSession()
	return c.LocalStore.Close()
}
