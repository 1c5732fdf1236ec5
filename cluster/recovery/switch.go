package recovery

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/membership"
	"github.com/minictl/minictl/cluster/store"
)

// This file is the second half of a rejoin. The cluster was split into partitions, each with its own epoch and store, and a
// manager of another partition has admitted this host. The host now replaces its local store. Its identity, endpoint records
// and containers are unaffected. The old store's objects go to a file, the stash, until the daemon has merged them.
//
// An epoch is a generation of the cluster's store. A new one starts when a host takes the cluster over after a lost
// quorum, or restores a backup. A feed is the filtered part of the store that a worker has in place of raft.

// prepareSwitch saves the data that the switch would lose, so that a full disk fails a rejoin before the store is closed.
func (r *Recovery) prepareSwitch(ctx context.Context, reply membership.AdmitReply) error {
	state := r.env.Local.State()
	newRecord, _ := reply.Node(state.Self.ID)
	// A worker merges nothing into the new store, so BeforeRejoin lets the daemon read the old store one last time.
	isOrBecomesWorker := state.Feed || newRecord.IsWorker()
	if isOrBecomesWorker && r.env.Config.BeforeRejoin != nil {
		if err := r.env.Config.BeforeRejoin(ctx, r.env.Store, state.Self.ID, state.Epoch); err != nil {
			return err
		}
	}
	return r.stashObjects(ctx, reply)
}

// switchPartition takes this host into the partition that has sent the reply, and reopens the control port. liveMembers is
// the result of closePort, which the caller has called.
func (r *Recovery) switchPartition(
	ctx context.Context, reply membership.AdmitReply, liveMembers []node.Node,
) (*membership.PendingJoin, error) {
	r.env.Log.Warn("rejoining after a takeover", "before", r.env.Local.State().Epoch, "epoch", reply.Epoch,
		"node", reply.Responder, "name", r.env.Local.NameOf(reply.Responder))

	oldBackend := r.env.LocalStore.Backend()
	if err := r.replaceStore(ctx, reply, liveMembers); err != nil {
		r.cfg.Lifecycle.RetryOpen(oldBackend, r.cfg.Lifecycle.OpenStore)
		return nil, err
	}

	r.cfg.Lifecycle.Resume()
	return r.cfg.JoinClient.NewPendingJoin(reply), nil
}

// replaceStore replaces the local store with an empty one in the new epoch. After an error the store is closed, and
// cluster.json names the epoch that this host is in. RunStep names each step, so that tests can inject a failure there.
func (r *Recovery) replaceStore(ctx context.Context, reply membership.AdmitReply, liveMembers []node.Node) error {
	r.cfg.Lifecycle.CloseStore()

	// Stash again: only the closed store is sure to hold every acknowledged write.
	err := r.env.Config.RunStep("rejoin-keep", func() error { return r.stashObjects(ctx, reply) })
	if err == nil {
		err = r.env.Config.RunStep("rejoin-adopt", func() error { return r.saveNewEpoch(reply) })
		// The new node table may have more members. They count as down until they are heard.
		r.env.Peers.Liveness.MarkAbsentDown(liveMembers...)
	}
	if err != nil {
		// This host stays in its epoch and keeps its store, so take that epoch's objects out of the stash again.
		unstashErr := r.cfg.Stash.Replace(r.env.Local.State().Epoch, nil, 0, format.Record{})
		return errors.Join(err, unstashErr)
	}

	r.env.LocalStore.ExpectRefill(reply.NodesRev) // the new store is incomplete until it has this revision
	return r.env.Config.RunStep("rejoin-replica", r.cfg.Lifecycle.OpenStore)
}

// stashObjects saves the objects that users have created in this host's partition.
func (r *Recovery) stashObjects(ctx context.Context, reply membership.AdmitReply) error {
	if r.env.UsesFeed() {
		return nil // users create nothing on a worker
	}
	if r.env.Local.State().Epoch == reply.Epoch {
		return nil // this host comes back to its own partition
	}
	return r.cfg.Ledger.StashEpoch(ctx, r.env.Config.Kinds, r.lastSharedRevision(reply))
}

// lastSharedRevision returns the last revision of the local store that means the same in the partition that sent the reply.
func (r *Recovery) lastSharedRevision(reply membership.AdmitReply) store.Revision {
	if revision, forked := r.env.LocalStore.History().Forked(reply.History, r.env.Local.State().Epoch); forked {
		return revision
	}
	return store.Revision(r.env.LocalStore.Backend().AppliedIndex())
}

// saveNewEpoch persists the new partition's epoch, keys and nodes. After a crash from then on, the host drops its store and
// requests a new one.
func (r *Recovery) saveNewEpoch(reply membership.AdmitReply) error {
	if err := r.cfg.Keyring.Add(reply.SealingKeys...); err != nil {
		return err
	}

	creds, err := reply.Credentials(r.env.Local.Key())
	if err != nil {
		return err
	}
	if err := creds.Save(r.env.Local.Dir().Identity()); err != nil {
		return err
	}

	lastShared := r.lastSharedRevision(reply)
	if err := r.env.Local.Adopt(func(state *statedir.State) { applyReply(state, reply, lastShared) }); err != nil {
		return err
	}
	r.env.Peers.ForgetSightings() // the list of members in other epochs is out of date
	return nil
}

// applyReply changes this host's state to that of a member of the reply's partition. state.Feed is set on a worker.
func applyReply(state *statedir.State, reply membership.AdmitReply, lastShared store.Revision) {
	if !state.Feed && state.Epoch != reply.Epoch {
		// Remember how far the old store had got. Once its objects are merged, the cluster records that revision, so
		// that no host that rejoins later brings them back.
		state.Abandoned = append(slices.Clone(state.Abandoned), statedir.PastEpoch{Epoch: state.Epoch, Decided: lastShared})
	}
	if newRecord, ok := reply.Node(state.Self.ID); ok {
		state.Self.Role = cmp.Or(newRecord.Role, state.Self.Role)
		state.Self.Joined = newRecord.Joined
		state.Self.Tunnel.Encrypted = state.Self.Tunnel.Encrypted || newRecord.Tunnel.Encrypted
	}

	state.Epoch = reply.Epoch
	state.Past = reply.PastEpochs
	state.Keys = reply.GossipKeys
	state.Nodes = reply.Nodes
	state.NodesRev = reply.NodesRev
	state.Rejoining = true // the next opening drops the old store

	// This host's own takeovers no longer need to be recorded.
	state.Unrecorded = false
	state.TakenOver = nil

	state.Authority = reply.Roots.Generation // the version number of the list of trusted CAs
}
