package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/contents"
	"github.com/minictl/minictl/cluster/gossip"
	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/raft"
	"github.com/minictl/minictl/cluster/statedir"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/external"
	"github.com/minictl/minictl/cluster/store/journal"
	"github.com/minictl/minictl/cluster/trust"
)

// External describes an external store that replaces raft.
type External struct {
	Name string // its address, safe to display
	Dial func() (external.Remote, error)
	// Advertise returns the addresses to advertise. It is retried on error, because at boot the interface may not be
	// up.
	Advertise func() (InitOptions, error)
}

// enlistPause is the pause between attempts to join through the store.
const enlistPause = time.Second

// clusterRecord is the value of keyspace.Cluster.
type clusterRecord struct {
	Cluster string `json:"cluster"`
	Epoch   string `json:"epoch"`
}

func decodeClusterRecord(b []byte) (clusterRecord, error) {
	var f clusterRecord
	if err := json.Unmarshal(b, &f); err != nil {
		return f, fmt.Errorf("decode the cluster's identity: %w: %w", err, errdefs.ErrDataLoss)
	}
	if f.Cluster == "" || f.Epoch == "" {
		return f, fmt.Errorf("decode the cluster's identity: it is incomplete: %w", errdefs.ErrDataLoss)
	}
	return f, nil
}

// ExternalStore returns the address of the external store, or "" if the cluster uses raft.
func (c *Cluster) ExternalStore() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.st.Store
}

// StoreError returns why the external store is unusable. It returns nil if it is usable or the cluster uses raft.
func (c *Cluster) StoreError() error {
	if e, ok := c.replica().(*externalBackend); ok {
		return e.Usable()
	}
	return nil
}

// errExternal returns the error for a raft-only command if an external store is configured, and otherwise nil.
func (c *Cluster) errExternal(verb string) error {
	if c.cfg.External == nil {
		return nil
	}
	return fmt.Errorf("%s cluster: this host's daemon was started with --cluster-store %s: "+
		"hosts join that cluster by starting with this flag, without init, join or token. "+
		"For a cluster without that store start the daemon without the flag: %w",
		verb, c.cfg.External.Name, errdefs.ErrFailedPrecondition)
}

// externalBackend is a replica of an external store. It has no quorum.
type externalBackend struct {
	*journal.Store
	remote external.Remote
}

var _ backend = (*externalBackend)(nil)

func (c *Cluster) openExternal(id NodeID) (backend, error) {
	r, err := c.cfg.External.Dial()
	if err != nil {
		return nil, fmt.Errorf("cluster store %s: %w", c.cfg.External.Name, err)
	}
	return &externalBackend{remote: r, Store: journal.Open(journal.Config{
		Remote: r, Name: c.cfg.External.Name, By: string(id), File: c.dir.ExternalReplica(), Log: c.cfg.Log.With("component", "store"),
	})}, nil
}

// Close implements backend.
func (o *externalBackend) Close() error { return errors.Join(o.Store.Close(), o.remote.Close()) }

// chooseStore reconciles the configured store with the one used so far. State never moves between stores, because the
// new store has not committed it.
func (c *Cluster) chooseStore(ctx context.Context) error {
	x, was := c.cfg.External, c.st.Store
	switch {
	case x == nil && was == "", x != nil && was == x.Name:
		return nil
	case x == nil && c.st.Clustered:
		return fmt.Errorf("the state of this host's cluster is kept by %s: "+
			"start the daemon with --cluster-store and that address; to take this host out of the cluster, "+
			"run `minictl cluster leave` then: %w",
			was, errdefs.ErrFailedPrecondition)
	case was != "" && c.st.Clustered:
		if err := c.sameJournal(ctx); err != nil {
			return err
		}
	case c.st.Clustered:
		return fmt.Errorf("the state of this host's cluster is kept by its own hosts, not by %s: to move this host, "+
			"start the daemon without --cluster-store, run `minictl cluster leave`, and start it with --cluster-store again: %w",
			x.Name, errdefs.ErrFailedPrecondition)
	case was == "":
		if err := c.dropClusterOfOne(ctx); err != nil {
			return err
		}
	default: // never joined the former store's cluster
		if err := statedir.RemoveFile(c.dir.ExternalReplica()); err != nil {
			return err
		}
	}

	c.st.Store = ""
	if x != nil {
		c.st.Store = x.Name
	}
	return c.dir.Save(c.st)
}

// sameJournal verifies that the configured address leads to the store used so far.
func (c *Cluster) sameJournal(ctx context.Context) error {
	b, err := c.openExternal(c.st.Self.ID)
	if err != nil {
		return err
	}
	err = errors.Join(b.(*externalBackend).Sync(ctx), b.Close())
	if err == nil {
		return nil
	}
	return fmt.Errorf("the state of this host's cluster is kept by %s, and it is not certain that %s is the same store: "+
		"start the daemon with --cluster-store and the former address; to move this host, run `minictl cluster leave` then, "+
		"and start it with the new one: %w (%w)",
		c.st.Store, c.cfg.External.Name, err, errdefs.ErrFailedPrecondition)
}

// dropClusterOfOne deletes the raft store of a cluster of one. It fails if that holds users' objects.
func (c *Cluster) dropClusterOfOne(ctx context.Context) error {
	if _, err := os.Stat(c.dir.Raft()); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	b, err := raft.Open(ctx, raft.Config{
		Dir:       c.dir.Raft(),
		NodeID:    string(c.st.Self.ID),
		Log:       c.cfg.Log,
		Bootstrap: true,
	})
	if err != nil {
		return err
	}
	if err := errors.Join(contents.CheckEmpty(ctx, b), b.Close()); err != nil {
		return fmt.Errorf("use cluster store %s: %w (start the daemon without --cluster-store for that)", c.cfg.External.Name, err)
	}
	return os.RemoveAll(c.dir.Raft())
}

// startExternal joins or resumes the external store's cluster. It retries in the background while the store or this
// host's address is unavailable.
func (c *Cluster) startExternal() error {
	if c.Clustered() {
		c.readdress()
		if err := c.listen(); err != nil {
			c.log.Warn("cannot listen on the cluster port yet, trying again", "err", err)
			c.wg.Go(func() { c.listenLater(c.ctx) })
		}

		self := node.Describe(c.Self())
		self.Version = c.cfg.Version

		c.mu.Lock()
		c.st.Self = self
		c.mu.Unlock()

		c.wg.Go(func() {
			c.writeSelf(c.ctx, self)
			c.warnIfRemoved(c.ctx)
		})
		return nil
	}

	err := c.enlist(c.ctx)
	if err == nil || !isTransient(err) {
		return err
	}

	c.log.Warn("cannot join the cluster yet, trying again", "store", c.ExternalStore(), "err", err)
	c.wg.Go(func() { c.enlistLater(c.ctx) })
	return nil
}

// warnIfRemoved logs why the other members ignore this host, if it was removed.
func (c *Cluster) warnIfRemoved(ctx context.Context) {
	if _, ok, err := store.Get(ctx, c.store, node.Key(c.Self().ID), true); err == nil && !ok {
		c.log.Error("this host was removed from the cluster: run `minictl cluster leave --force` on it and restart its daemon to come in again",
			"store", c.ExternalStore())
	}
}

// isTransient reports whether a retry can succeed without an operator's help.
func isTransient(err error) bool {
	return !errdefs.IsAlreadyExists(err) && !errdefs.IsInvalidArgument(err) && !errdefs.IsDataLoss(err)
}

// readdress updates this host's node record with its current addresses.
func (c *Cluster) readdress() {
	o, err := c.cfg.External.Advertise()
	if err != nil {
		c.log.Warn("this host's address is not there yet; its former one is kept", "err", err)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := o.node(c.st.Self)
	now.Joined = c.st.Self.Joined
	c.st.Self, c.nodes[now.ID] = now, now
	if err := c.dir.Save(c.st); err != nil {
		c.log.Warn("cannot save this host's address", "err", err)
	}
}

func (c *Cluster) enlistLater(ctx context.Context) {
	tick := time.NewTicker(enlistPause)
	defer tick.Stop()

	said := ""
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}

		c.op.Lock()
		var err error
		if ctx.Err() == nil {
			err = c.enlist(ctx)
		}
		c.op.Unlock()
		if err == nil {
			return
		}

		if now := err.Error(); now != said && c.StoreError() == nil {
			c.log.Warn("cannot join the cluster yet", "store", c.ExternalStore(), "err", err)
			said = now
		}
	}
}

// enlist makes this host a member of the external store's cluster, creating the cluster if needed.
func (c *Cluster) enlist(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()

	o, err := c.cfg.External.Advertise()
	if err != nil {
		return err
	}

	self := o.node(c.Self())
	if err := self.Check(); err != nil {
		return err
	}

	f, ca, err := c.loadOrCreateCluster(ctx)
	if err != nil {
		return err
	}

	cred, err := ca.Issue(c.node, c.now())
	if err != nil {
		return err
	}

	if err := cred.Save(c.dir.Identity()); err != nil {
		return err
	}
	if err := c.register(ctx, self); err != nil {
		return err
	}

	before := c.snapshotState()
	if err := c.adoptExternal(ctx, f, self); err != nil {
		return err
	}

	if err := c.startSession(cred); err != nil {
		c.restoreState(before)
		return errors.Join(err, c.saveState())
	}

	c.contactMembers(ctx)
	c.presence.NotifyMembers()
	c.log.Info("this host is a member of the cluster in the store", "store", c.ExternalStore(), "cluster", f.Cluster)
	return nil
}

// loadOrCreateCluster returns the cluster's identity and CA, creating them if absent. If hosts race, one wins and the
// others read its values.
func (c *Cluster) loadOrCreateCluster(ctx context.Context) (clusterRecord, *identity.Authority, error) {
	for {
		p, ok, err := store.Get(ctx, c.store, keyspace.Cluster, true)
		if err != nil {
			return clusterRecord{}, nil, err
		}

		if ok {
			f, err := decodeClusterRecord(p.Value)
			if err != nil {
				return f, nil, err
			}
			ca, err := c.trust.Authority(ctx)
			return f, ca, err
		}

		if err := c.createExternalCluster(ctx); err != nil && !errdefs.IsConflict(err) {
			return clusterRecord{}, nil, err
		}
	}
}

func (c *Cluster) createExternalCluster(ctx context.Context) error {
	ca, err := identity.NewAuthority(c.ID(), c.now())
	if err != nil {
		return err
	}

	return store.PutJSON(ctx, c.store, []store.Cond{{Key: keyspace.Cluster}}, map[string]any{
		keyspace.Cluster:    clusterRecord{Cluster: c.ID(), Epoch: c.Epoch()},
		keyspace.CA:         ca,
		keyspace.GossipKeys: [][]byte{trust.NewGossipKey()},
	})
}

// adoptExternal persists this host's membership, with the gossip keys and nodes from the local replica.
func (c *Cluster) adoptExternal(ctx context.Context, f clusterRecord, self Node) error {
	p, ok, err := store.Get(ctx, c.store, keyspace.GossipKeys, false)
	if err != nil || !ok {
		return fmt.Errorf("read gossip keys: there are none (%w): %w", errOr(err), errdefs.ErrDataLoss)
	}

	var keys [][]byte
	if err := json.Unmarshal(p.Value, &keys); err != nil || len(keys) == 0 {
		return fmt.Errorf("read gossip keys: %w: %w", errOr(err), errdefs.ErrDataLoss)
	}

	pairs, _, err := c.store.Range(ctx, keyspace.NodePrefix, false)
	if err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.st.Cluster, c.st.Epoch, c.st.Clustered, c.st.Self, c.st.Keys = f.Cluster, f.Epoch, true, self, keys
	c.st.Nodes, c.nodes = nil, map[NodeID]Node{}
	for _, p := range pairs {
		if n, err := node.Decode(p.Value); err == nil {
			c.st.Nodes = append(c.st.Nodes, n)
			c.nodes[n.ID] = n
		}
	}
	return c.dir.Save(c.st)
}

func errOr(err error) error {
	if err == nil {
		return errors.New("nothing is there")
	}
	return err
}

// contactMembers contacts the live members and fetches their records, so that names resolve when Open returns. Gossip
// finds slow members later.
func (c *Cluster) contactMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	self, s := c.Self().ID, c.session()
	var peers []gossip.Peer
	for id, n := range c.known() {
		if id != self && n.Addr != (netip.AddrPort{}) {
			peers = append(peers, gossip.Peer{ID: string(id), Addr: n.Addr})
		}
	}
	if len(peers) == 0 {
		return
	}

	if _, err := s.gossip.Join(ctx, peers); err != nil {
		c.log.Debug("some members do not answer yet", "err", err)
	}

	for _, n := range c.live() {
		if err := c.presence.Fetch(ctx, s.client, n.ID, nil); err == nil {
			return
		}
	}
}

// leaveExternal deletes this host from the store and notifies the other members.
func (c *Cluster) leaveExternal(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	if err := node.Remove(ctx, c.store, c.Self().ID); err != nil {
		return err
	}
	if s := c.session(); s != nil && len(c.live()) > 0 {
		if err := s.gossip.Leave(leaveNotice); err != nil {
			c.log.Debug("leave gossip", "err", err) // they notice in seconds, and the node record is gone
		}
	}
	return nil
}
