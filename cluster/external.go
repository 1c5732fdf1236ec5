package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/network/gossip"
	"github.com/minictl/minictl/cluster/store"
)

// enlister makes this host a member of the cluster in an external store.
type enlister struct {
	*layers
	authority *trust.Manager
	announcer *Announcer
	admission *admission
	server    *server
}

// enlistPause is the pause between attempts to join through the store.
const enlistPause = time.Second

// clusterRecord is the cluster's identity, at keyspace.Cluster.
type clusterRecord struct {
	Cluster string `json:"cluster"`
	Epoch   string `json:"epoch"`
}

// nestedRecord is how a clusterRecord is stored. No member admits the hosts that come in through the store, but a release before
// node.OldestProtocol finds no identity in this, and stops.
type nestedRecord struct {
	Options   clusterRecord `json:"options"`
	Encrypted clusterRecord `json:"encrypted,omitzero"` // only read
}

func decodeClusterRecord(b []byte) (clusterRecord, error) {
	var either struct {
		clusterRecord
		nestedRecord
	}
	if err := json.Unmarshal(b, &either); err != nil {
		return clusterRecord{}, fmt.Errorf("decode the cluster's identity: %w: %w", err, errdefs.ErrDataLoss)
	}

	f := cmp.Or(either.Options, either.Encrypted, either.clusterRecord)
	if f.Cluster == "" || f.Epoch == "" {
		return f, fmt.Errorf("decode the cluster's identity: it is incomplete: %w", errdefs.ErrDataLoss)
	}
	return f, nil
}

// start joins or resumes the external store's cluster. It retries in the background while the store or this
// host's address is unavailable.
func (en *enlister) start() error {
	en.ops.spawn(func(ctx context.Context) {
		everySecond(ctx, func() (done bool) { return en.local.Clustered() && en.keepOutOldReleases(ctx) == nil })
	})

	if en.local.Clustered() {
		en.readdress()
		en.server.keepListening()
		en.announcer.refresh()
		en.ops.spawn(en.warnIfRemoved)
		return nil
	}

	err := en.enlist(en.ops.ctx)
	if err == nil || !isTransient(err) {
		return err
	}

	en.log.Warn("cannot join the cluster yet, trying again", "store", en.local.State().Store, "err", err)
	en.ops.spawn(en.enlistLater)
	return nil
}

// keepOutOldReleases nests the identity of a cluster that an earlier release has created.
func (en *enlister) keepOutOldReleases(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()

	var plain clusterRecord
	unchanged, err := store.GetJSON(ctx, en.store, keyspace.Cluster, true, &plain)
	if err != nil || plain.Cluster == "" {
		return err
	}
	return store.PutJSON(ctx, en.store, []store.Cond{unchanged}, map[string]any{keyspace.Cluster: nestedRecord{Options: plain}})
}

// warnIfRemoved logs why the other members ignore this host, if it was removed.
func (en *enlister) warnIfRemoved(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		st := en.local.State()
		_, listed, err := store.Get(ctx, en.store, node.Key(st.Self.ID), true)
		if err == nil && st.Clustered && !listed {
			en.log.Error("this host was removed from the cluster: run `minictl cluster leave --force` on it and restart its daemon to come in again",
				"store", st.Store)
		}
		return err == nil
	})
}

// isTransient reports whether a retry can succeed without an operator's help.
func isTransient(err error) bool {
	return !errdefs.IsAlreadyExists(err) && !errdefs.IsInvalidArgument(err) && !errdefs.IsDataLoss(err)
}

// readdress updates this host's node record with its current addresses.
func (en *enlister) readdress() {
	o, err := en.cfg.External.Advertise()
	if err != nil {
		en.log.Warn("this host's address is not there yet; its former one is kept", "err", err)
		return
	}

	// An address that an interface had before is late at boot, not translated by NAT.
	if was := en.local.Self(); o.Bind.IsValid() && was.LocalAddr() == o.Advertise {
		return
	}

	err = en.local.Update(func(st *statedir.State) {
		now := o.node(st.Self)
		now.Joined = st.Self.Joined
		st.Self = now
	})
	if err != nil {
		en.log.Warn("cannot save this host's address", "err", err)
	}
}

func (en *enlister) enlistLater(ctx context.Context) {
	said := ""
	for range wait.Every(ctx, enlistPause) {
		en.ops.lock()
		var err error
		if ctx.Err() == nil {
			err = en.enlist(ctx)
		}
		en.ops.unlock()
		if err == nil {
			return
		}

		if now := err.Error(); now != said && en.replica.StoreError() == nil {
			en.log.Warn("cannot join the cluster yet", "store", en.local.State().Store, "err", err)
			said = now
		}
	}
}

// enlist makes this host a member of the external store's cluster, creating the cluster if needed.
func (en *enlister) enlist(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()

	o, err := en.cfg.External.Advertise()
	if err != nil {
		return err
	}

	self := o.node(en.local.Self())
	self.Role = Manager
	if err := self.Check(); err != nil {
		return err
	}

	f, ca, err := en.loadOrCreateCluster(ctx)
	if err != nil {
		return err
	}

	if self.Tunnel, err = encryption.Admit(ctx, en.store, nil); err != nil {
		return err
	}

	cred, err := ca.Issue(en.local.Key(), en.cfg.Now())
	if err != nil {
		return err
	}

	if err := cred.Save(en.local.Dir().Identity()); err != nil {
		return err
	}
	if err := en.admission.register(ctx, self, ""); err != nil {
		return err
	}

	before := en.local.State()
	if err := en.adoptExternal(ctx, f, self); err != nil {
		return err
	}

	if err := en.server.startSession(cred); err != nil {
		en.local.SetState(before)
		return errors.Join(err, en.local.Save())
	}

	en.contactMembers(ctx)
	en.presence.NotifyMembers()
	en.log.Info("this host is a member of the cluster in the store", "store", en.local.State().Store, "cluster", f.Cluster)
	return nil
}

// loadOrCreateCluster returns the cluster's identity and CA, creating them if absent. If hosts race, one wins and the
// others read its values.
func (en *enlister) loadOrCreateCluster(ctx context.Context) (clusterRecord, *identity.Authority, error) {
	for {
		p, ok, err := store.Get(ctx, en.store, keyspace.Cluster, true)
		if err != nil {
			return clusterRecord{}, nil, err
		}

		if ok {
			f, err := decodeClusterRecord(p.Value)
			if err != nil {
				return f, nil, err
			}
			ca, err := en.authority.Authority(ctx)
			return f, ca, err
		}

		if err := en.createExternalCluster(ctx); err != nil && !errdefs.IsConflict(err) {
			return clusterRecord{}, nil, err
		}
	}
}

func (en *enlister) createExternalCluster(ctx context.Context) error {
	ca, err := identity.NewAuthority(en.local.State().Cluster, en.cfg.Now())
	if err != nil {
		return err
	}

	return store.PutJSON(ctx, en.store, []store.Cond{{Key: keyspace.Cluster}}, map[string]any{
		keyspace.Cluster:    nestedRecord{Options: clusterRecord{Cluster: en.local.State().Cluster, Epoch: en.local.State().Epoch}},
		keyspace.CA:         ca,
		keyspace.GossipKeys: [][]byte{trust.NewGossipKey()},
	})
}

// adoptExternal persists this host's membership, with the gossip keys and nodes from the local replica.
func (en *enlister) adoptExternal(ctx context.Context, f clusterRecord, self Node) error {
	p, ok, err := store.Get(ctx, en.store, keyspace.GossipKeys, false)
	if err != nil || !ok {
		return fmt.Errorf("read gossip keys: there are none (%w): %w", errOr(err), errdefs.ErrDataLoss)
	}

	var keys [][]byte
	if err := json.Unmarshal(p.Value, &keys); err != nil || len(keys) == 0 {
		return fmt.Errorf("read gossip keys: %w: %w", errOr(err), errdefs.ErrDataLoss)
	}

	pairs, _, err := en.store.Range(ctx, keyspace.NodePrefix, false)
	if err != nil {
		return err
	}

	return en.local.Adopt(func(st *statedir.State) {
		st.Cluster, st.Epoch, st.Clustered, st.Self, st.Keys = f.Cluster, f.Epoch, true, self, keys
		st.Nodes = slices.Collect(maps.Values(node.DecodeAll(pairs, en.log)))
	})
}

func errOr(err error) error {
	if err == nil {
		return errors.New("nothing is there")
	}
	return err
}

// contactMembers contacts the live members and fetches their records, so that names resolve when Open returns. Gossip
// finds slow members later.
func (en *enlister) contactMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	self, s := en.local.Self().ID, en.peers.Session()
	var peers []gossip.Peer
	for id, n := range en.local.Known() {
		if id != self && n.Addr != (netip.AddrPort{}) {
			peers = append(peers, gossip.Peer{ID: string(id), Addr: n.Addr})
		}
	}
	if len(peers) == 0 {
		return
	}

	if _, err := s.Gossip.Join(ctx, peers); err != nil {
		en.log.Debug("some members do not answer yet", "err", err)
	}

	for _, n := range en.peers.LiveManagers() {
		if err := en.presence.Fetch(ctx, s, n.ID, nil); err == nil {
			return
		}
	}
}
