package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// ExternalJoinInterval is the pause between attempts to join through an external store.
const ExternalJoinInterval = time.Second

// ExternalJoiner makes this host a manager of the cluster in an external store (etcd, Consul or ZooKeeper). The host needs
// no token: it reads the CA's key from the store, signs its own certificate, and writes its own node record.
type ExternalJoiner struct {
	env      *core.Env
	cfg      Config
	admitter *Admitter
}

// NewExternalJoiner returns an ExternalJoiner.
func NewExternalJoiner(env *core.Env, cfg Config, admitter *Admitter) *ExternalJoiner {
	return &ExternalJoiner{env: env, cfg: cfg, admitter: admitter}
}

// Start joins the cluster, or resumes this host's membership. It retries in the background while the store or this host's
// address is unavailable.
func (j *ExternalJoiner) Start() error {
	if j.env.Local.Clustered() {
		j.updateAddresses()
		j.cfg.Port.ListenOrRetry()
		j.cfg.Announcer.Refresh()
		j.env.Ops.Go(j.warnIfRemoved)
		return nil
	}

	err := j.join(j.env.Ops.Context())
	if err == nil || needsOperator(err) {
		return err
	}
	j.env.Log.Warn("cannot join the cluster yet, trying again", "store", j.env.Local.State().Store, "err", err)
	j.env.Ops.Go(j.retryJoin)
	return nil
}

// needsOperator reports whether a failed join cannot succeed without an operator's help.
func needsOperator(err error) bool {
	_, isOtherRelease := errors.AsType[replica.OtherReleaseError](err)
	return isOtherRelease || errdefs.IsAlreadyExists(err) || errdefs.IsInvalidArgument(err) || errdefs.IsDataLoss(err)
}

// warnIfRemoved logs why the other members ignore this host, if its node record was removed.
func (j *ExternalJoiner) warnIfRemoved(ctx context.Context) {
	core.EverySecond(ctx, func() (done bool) {
		state := j.env.Local.State()
		_, hasRecord, err := store.Get(ctx, j.env.Store, node.Key(state.Self.ID), store.ReadFromLeader)
		if err != nil {
			return false
		}
		if state.Clustered && !hasRecord {
			j.env.Log.Error("this host was removed from the cluster: run `minictl cluster leave --force` on it "+
				"and restart its daemon to come in again", "store", state.Store)
		}
		return true
	})
}

// updateAddresses puts this host's current addresses into its local node record.
func (j *ExternalJoiner) updateAddresses() {
	opts, err := j.env.Config.External.Advertise()
	if err != nil {
		j.env.Log.Warn("this host's address is not there yet; its former one is kept", "err", err)
		return
	}

	// Bind is set if no interface has the advertised address, which suggests NAT. But if an interface had that address
	// before, the address is only late at boot.
	if opts.Bind.IsValid() && j.env.Local.Self().LocalAddr() == opts.Advertise {
		return
	}

	err = j.env.Local.Update(func(state *statedir.State) {
		updated := opts.ApplyTo(state.Self)
		updated.Joined = state.Self.Joined
		state.Self = updated
	})
	if err != nil {
		j.env.Log.Warn("cannot save this host's address", "err", err)
	}
}

// retryJoin repeats join until it succeeds or ctx ends.
func (j *ExternalJoiner) retryJoin(ctx context.Context) {
	lastLogged := ""
	for range wait.Every(ctx, ExternalJoinInterval) {
		j.env.Ops.Lock()
		if ctx.Err() != nil {
			j.env.Ops.Unlock()
			return
		}
		err := j.join(ctx)
		j.env.Ops.Unlock()
		if err == nil {
			return
		}

		storeWorks := j.env.LocalStore.StoreError() == nil
		if storeWorks && err.Error() != lastLogged {
			j.env.Log.Warn("cannot join the cluster yet", "store", j.env.Local.State().Store, "err", err)
			lastLogged = err.Error()
		}
	}
}

// join makes this host a member of the external store's cluster, creating the cluster if needed.
func (j *ExternalJoiner) join(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, core.OperationTimeout)
	defer cancel()

	opts, err := j.env.Config.External.Advertise()
	if err != nil {
		return err
	}
	self := opts.ApplyTo(j.env.Local.Self())
	self.Role = node.Manager
	if err := self.Check(); err != nil {
		return err
	}

	if err := j.env.LocalStore.CheckMayJoin(ctx); err != nil {
		return err
	}
	record, err := j.loadOrCreateCluster(ctx, encryption.Initial(self, opts.Encrypt))
	if err != nil {
		return err
	}
	ca, err := j.cfg.Authority.Authority(ctx)
	if err != nil {
		return err
	}
	pairs, _, err := j.env.Store.Range(ctx, keyspace.NodePrefix, store.ReadFromLeader)
	if err != nil {
		return err
	}
	// In an encrypted cluster this host's first record must say so, or it would send containers' traffic in clear.
	self.Tunnel, err = encryption.Admit(ctx, j.env.Store, self, node.DecodeAll(pairs, j.env.Log))
	if err != nil {
		return err
	}

	creds, err := ca.Issue(j.env.Local.Key(), j.env.Config.Now())
	if err != nil {
		return err
	}
	if err := creds.Save(j.env.Local.Dir().Identity()); err != nil {
		return err
	}
	if err := j.admitter.register(ctx, self, ""); err != nil {
		return err
	}

	previousState := j.env.Local.State()
	if err := j.saveMembership(ctx, record, self); err != nil {
		return err
	}
	if err := j.cfg.Port.ListenWith(creds); err != nil {
		j.env.Local.SetState(previousState)
		return errors.Join(err, j.env.Local.Save())
	}

	j.contactMembers(ctx)
	j.env.Endpoints.NotifyMembers()
	j.env.Log.Info("this host is a member of the cluster in the store", "store", j.env.Local.State().Store, "cluster", record.Cluster,
		"encrypted", self.Tunnel.Encrypted)
	return nil
}

// loadOrCreateCluster returns the cluster's identity. If the store has no cluster, it creates one first.
func (j *ExternalJoiner) loadOrCreateCluster(ctx context.Context, initial encryption.Settings) (clusterRecord, error) {
	for {
		pair, found, err := store.Get(ctx, j.env.Store, keyspace.Cluster, store.ReadFromLeader)
		if err != nil {
			return clusterRecord{}, err
		}
		if found {
			return decodeClusterRecord(pair.Value)
		}

		// A conflict means that another host has created the cluster first. The next round reads that host's record.
		if err := j.createCluster(ctx, initial); err != nil && !errdefs.IsConflict(err) {
			return clusterRecord{}, err
		}
	}
}

// createCluster writes a new cluster's identity, CA, gossip key and encryption settings, unless the store has a cluster already.
func (j *ExternalJoiner) createCluster(ctx context.Context, initial encryption.Settings) error {
	state := j.env.Local.State()
	ca, err := identity.NewAuthority(state.Cluster, j.env.Config.Now())
	if err != nil {
		return err
	}

	ifAbsent := store.Cond{Key: keyspace.Cluster}
	return store.PutJSON(ctx, j.env.Store, []store.Cond{ifAbsent}, map[string]any{
		keyspace.Cluster:    storedClusterRecord{Options: clusterRecord{Cluster: state.Cluster, Epoch: state.Epoch}},
		keyspace.CA:         ca,
		keyspace.Encryption: initial,
		keyspace.GossipKeys: [][]byte{trust.NewGossipKey()},
	})
}

// saveMembership persists this host's membership, with the gossip keys and the nodes from the local store.
func (j *ExternalJoiner) saveMembership(ctx context.Context, record clusterRecord, self node.Node) error {
	gossipKeys, err := j.loadGossipKeys(ctx)
	if err != nil {
		return fmt.Errorf("read gossip keys: %w: %w", err, errdefs.ErrDataLoss)
	}
	pairs, _, err := j.env.Store.Range(ctx, keyspace.NodePrefix, store.ReadLocal)
	if err != nil {
		return err
	}

	return j.env.Local.Adopt(func(state *statedir.State) {
		state.Clustered = true
		state.Cluster = record.Cluster
		state.Epoch = record.Epoch
		state.Self = self
		state.Keys = gossipKeys
		state.Nodes = slices.Collect(maps.Values(node.DecodeAll(pairs, j.env.Log)))
	})
}

var errNoGossipKeys = errors.New("nothing is there")

func (j *ExternalJoiner) loadGossipKeys(ctx context.Context) ([][]byte, error) {
	pair, found, err := store.Get(ctx, j.env.Store, keyspace.GossipKeys, store.ReadLocal)
	if err == nil && !found {
		err = errNoGossipKeys
	}
	if err != nil {
		return nil, fmt.Errorf("there are none (%w)", err)
	}

	var keys [][]byte
	if err := json.Unmarshal(pair.Value, &keys); err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		return nil, errNoGossipKeys
	}
	return keys, nil
}

// contactMembers contacts the live members and fetches the endpoint records, so that containers' names resolve as soon as
// Start returns. Gossip finds slow members later.
func (j *ExternalJoiner) contactMembers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, core.CallTimeout)
	defer cancel()

	self := j.env.Local.Self().ID
	var others []node.Node
	for id, record := range j.env.Local.Known() {
		if id != self && record.Addr != (netip.AddrPort{}) {
			others = append(others, record)
		}
	}
	if len(others) == 0 {
		return
	}

	session := j.env.Peers.Session()
	if err := joinGossip(ctx, session, others); err != nil {
		j.env.Log.Debug("some members do not answer yet", "err", err)
	}
	for _, manager := range j.env.Peers.LiveManagers() {
		if err := j.env.Endpoints.Fetch(ctx, session, manager.ID, nil); err == nil {
			return
		}
	}
}
