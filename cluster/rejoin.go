package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/store"
)

// followTakeovers rejoins whenever a member is seen in a later epoch.
func (rec *Recovery) followTakeovers(ctx context.Context) {
	for {
		select {
		case via := <-rec.peers.Superseded():
			rec.ops.spawn(func(ctx context.Context) { rec.followTakeover(ctx, via) })
		case <-ctx.Done():
			return
		}
	}
}

// followTakeover rejoins the cluster through a member in a later epoch. It needs no confirmation, because an operator
// ordered that takeover.
func (rec *Recovery) followTakeover(ctx context.Context, via NodeID) {
	if !rec.ops.tryLock() {
		return // the next sighting retries
	}
	var r pendingJoin
	var err error
	if ctx.Err() == nil && rec.local.Clustered() {
		r, err = rec.rejoin(ctx, via, false)
	}
	rec.ops.unlock()
	if err != nil {
		rec.log.Warn("cannot rejoin after a takeover, will retry", "node", via, "name", rec.local.NameOf(via), "err", err)
		return
	}
	rec.completeRejoin(ctx, r)
}

// Rejoin resolves a split in which both partitions were taken over: this host abandons its store and joins the other
// partition. via is the name or ID of a member there, and may be empty if there is only one other partition.
//
// After an error this host may be in either partition. If it has switched, it finishes in the background.
func (rec *Recovery) Rejoin(ctx context.Context, via string) error {
	return rec.abandonPartition(ctx, func() (pendingJoin, error) {
		to, err := rec.otherPartition(ctx, via)
		if err != nil {
			return pendingJoin{}, err
		}
		return rec.rejoin(ctx, to, true)
	})
}

// abandonPartition runs leave under the operation lock, and then waits for this host to catch up.
func (rec *Recovery) abandonPartition(ctx context.Context, leave func() (pendingJoin, error)) error {
	if err := rec.ops.begin("rejoin"); err != nil {
		return err
	}
	r, err := leave()
	rec.ops.unlock()

	if err != nil {
		return fmt.Errorf("rejoin cluster: %w", err)
	}
	rec.completeRejoin(ctx, r)
	return nil
}

// completeRejoin waits until this host has caught up after a rejoin. It runs without the lock, because the new partition may
// be abandoned in turn and force another rejoin.
func (rec *Recovery) completeRejoin(ctx context.Context, r pendingJoin) {
	if r.session == nil {
		return // listenLater retries
	}
	ctx, cancel := rec.ops.withTimeout(ctx, opTimeout)
	defer cancel()
	if err := rec.lifecycle.completeJoin(ctx, r); err != nil {
		rec.log.Warn("rejoined, but not caught up yet", "err", err) // ensureMember retries
	}
}

func (rec *Recovery) otherPartition(ctx context.Context, via string) (NodeID, error) {
	if err := rec.cfg.errExternal("rejoin"); err != nil {
		return "", err
	}
	rec.peers.Revisit(ctx)

	var to []OtherEpoch
	var names []string
	epochs := map[string]bool{}
	// No manager follows a worker into a later epoch. If those who took over are gone, the worker has to go back.
	stranded := rec.local.Self().IsWorker() && !rec.replica.HasLeader()

	for _, e := range rec.peers.OtherEpochs() {
		if e.How == fence.Behind && !stranded || !rec.local.IsManager(e.ID) || via != "" && via != string(e.ID) && via != rec.local.NameOf(e.ID) {
			continue
		}
		to = append(to, e)
		names = append(names, rec.local.NameOf(e.ID))
		epochs[e.Epoch] = true
	}

	switch no := rec.peers.Refused(); {
	case len(to) == 0 && no != "":
		return "", fmt.Errorf("the managers refuse this host: %s: %w", no, errdefs.ErrPermissionDenied)
	case len(to) == 0 && via != "":
		return "", fmt.Errorf("%s has not been seen in another partition of this cluster: %w", via, errdefs.ErrFailedPrecondition)
	case len(to) == 0:
		return "", fmt.Errorf("no host has been seen in another partition of this cluster: there is nothing to join again; "+
			"if one has another address now, run `minictl cluster find NODE ADDRESS` first; if it is new to this host, or this host to it, "+
			"run `minictl cluster rejoin --token TOKEN ADDRESS`: %w", errdefs.ErrFailedPrecondition)
	case len(epochs) > 1:
		return "", fmt.Errorf("there are several other partitions: name a host of the one to join: %s: %w",
			strings.Join(names, ", "), errdefs.ErrInvalidArgument)
	}
	return to[0].ID, nil
}

// rejoin replaces this host's replica with that of via's partition. Its identity, endpoint records and containers are
// unaffected. The old replica's content is stashed until the daemon has merged it; see Before.
func (rec *Recovery) rejoin(ctx context.Context, via NodeID, discard bool) (pendingJoin, error) {
	ctx, cancel := rec.ops.withTimeout(ctx, opTimeout)
	defer cancel()

	r, err := rec.askRejoin(ctx, via, discard)
	if err != nil {
		return pendingJoin{}, err
	}

	if err := rec.prepareSwitch(ctx, r); err != nil {
		return pendingJoin{}, err
	}
	return rec.enterPartition(ctx, r, rec.closePort())
}

// closePort ends the session, and returns the members that were alive. Traffic to those goes on.
func (rec *Recovery) closePort() []Node {
	live := rec.peers.Live()
	rec.peers.StopSession()
	rec.peers.Liveness.GiveUp(live...)
	return live
}

// prepareSwitch saves what would be lost, so that a full disk fails a rejoin before the store is closed.
func (rec *Recovery) prepareSwitch(ctx context.Context, r admitReply) error {
	st := rec.local.State()
	if self, _ := r.node(st.Self.ID); (st.Feed || self.IsWorker()) && rec.cfg.BeforeRejoin != nil {
		if err := rec.cfg.BeforeRejoin(ctx, rec.store, st.Self.ID, st.Epoch); err != nil {
			return err
		}
	}
	return rec.stashEpoch(ctx, r)
}

// enterPartition takes this host, whose port is closed, into the partition that has admitted it.
func (rec *Recovery) enterPartition(ctx context.Context, r admitReply, live []Node) (pendingJoin, error) {
	rec.log.Warn("rejoining after a takeover",
		"before", rec.local.State().Epoch, "epoch", r.Epoch, "node", r.Member, "name", rec.local.NameOf(r.Member))
	closed := rec.replica.Backend()
	if err := rec.switchPartition(ctx, r, live); err != nil {
		rec.lifecycle.reopenLater(closed, rec.lifecycle.openStore)
		return pendingJoin{}, err
	}

	rec.lifecycle.resume()
	return pendingJoin{rec.peers.Session(), rec.replica.Backend(), r}, nil
}

// switchPartition replaces the replica with an empty one in the new epoch. After an error the store is closed, and
// cluster.json names the epoch that this host is in.
func (rec *Recovery) switchPartition(ctx context.Context, r admitReply, live []Node) error {
	if err := rec.replica.CloseBackend(); err != nil {
		rec.log.Warn("close the cluster's store", "err", err)
	}
	// Stash again: only the closed replica is sure to hold every acknowledged write.
	err := rec.cfg.step("rejoin-keep", func() error { return rec.stashEpoch(ctx, r) })
	if err == nil {
		err = rec.cfg.step("rejoin-adopt", func() error { return rec.adoptEpoch(r) })
		rec.peers.Liveness.GiveUp(live...) // the new node table may have more members
	}
	if err != nil { // this host stays in its epoch and keeps its replica
		return errors.Join(err, rec.stash.Replace(rec.local.State().Epoch, nil, 0))
	}

	rec.replica.ExpectRefill(r.Rev)
	return rec.cfg.step("rejoin-replica", rec.lifecycle.openStore)
}

// stashEpoch keeps what users have created in this partition. On a worker they have created nothing.
func (rec *Recovery) stashEpoch(ctx context.Context, r admitReply) error {
	if st := rec.local.State(); st.Feed || st.Epoch == r.Epoch {
		return nil
	}
	return rec.ledger.StashEpoch(ctx, rec.cfg.Kinds, rec.shared(r))
}

// shared returns the last revision of this host's replica that means the same in the partition that has sent r.
func (rec *Recovery) shared(r admitReply) store.Revision {
	if rev, forked := rec.replica.History().Forked(r.History, rec.local.State().Epoch); forked {
		return rev
	}
	return store.Revision(rec.replica.Backend().AppliedIndex())
}

// request describes this host to the partition that it wants to enter.
func (rec *Recovery) request(discard bool) readmit.Request {
	st := rec.local.State()
	return readmit.Request{Fence: st.Fence(), Discard: discard, Encrypted: st.Self.Tunnel.Encrypted}
}

// dialPartition returns a client for members in other epochs.
func (rec *Recovery) dialPartition() *rpc.Client {
	return rpc.NewClient(func(ctx context.Context, id NodeID) (net.Conn, error) {
		s := rec.peers.Session()
		if s == nil {
			return nil, fmt.Errorf("this host is not listening: %w", errdefs.ErrUnavailable)
		}
		if addr := rec.peers.SightedAt(id); addr.IsValid() {
			return s.Transport.DialAddr(ctx, string(id), addr.String(), transport.Rejoin)
		}
		return s.Transport.Dial(ctx, string(id), transport.Rejoin)
	}, nil)
}

func (rec *Recovery) askRejoin(ctx context.Context, via NodeID, discard bool) (r admitReply, err error) {
	request := rec.request(discard)
	if request.Signing, err = rec.local.Key().Request(); err != nil {
		return admitReply{}, err
	}

	client := rec.dialPartition()
	defer client.Close()

	own := request.Fence
	r, err = callRejoin.Do(ctx, client, via, request)
	if err != nil {
		return admitReply{}, err
	}

	if err := r.check(); err != nil {
		return admitReply{}, err
	}
	self, _ := r.node(rec.local.Self().ID)
	how := own.Compare(fence.Fence{Cluster: r.Cluster, Epoch: r.Epoch, Past: r.Past})
	if how != fence.Ahead && (how == fence.Foreign || !discard || !self.IsWorker()) { // a worker leaves alone; see serveRejoin
		return admitReply{}, fmt.Errorf("node %s does not know epoch %s of this host: %w",
			rec.local.NameOf(via), own.Epoch, errdefs.ErrFailedPrecondition)
	}
	return r, nil
}

// adoptEpoch persists the new epoch. After a crash from here on, the host drops its replica and requests a new one.
func (rec *Recovery) adoptEpoch(r admitReply) error {
	if err := rec.ring.Add(r.Sealing...); err != nil {
		return err
	}

	if r.Certificate != nil { // a manager of protocol 3 sends none
		cred, err := r.credentials(rec.local.Key())
		if err != nil {
			return err
		}
		if err := cred.Save(rec.local.Dir().Identity()); err != nil {
			return err
		}
	}

	decided := rec.shared(r)
	err := rec.local.Adopt(func(st *statedir.State) {
		if !st.Feed && st.Epoch != r.Epoch {
			st.Abandoned = append(slices.Clone(st.Abandoned), statedir.PastEpoch{Epoch: st.Epoch, Decided: decided})
		}
		if self, ok := r.node(st.Self.ID); ok {
			st.Self.Role, st.Self.Joined = cmp.Or(self.Role, st.Self.Role), self.Joined
			st.Self.Tunnel.Encrypted = st.Self.Tunnel.Encrypted || self.Tunnel.Encrypted
		}
		st.Epoch, st.Past, st.Keys, st.Nodes, st.Rejoining, st.Unrecorded = r.Epoch, r.Past, r.Keys, r.Nodes, true, false
		st.Authority, st.TakenOver, st.NodesRev = r.Roots.Generation, nil, r.Rev
		if st.Feed && st.Authority > 0 && r.Certificate == nil {
			st.Authority-- // a worker has yet to ask for these roots, and its old generation says nothing in this epoch
		}
	})
	if err != nil {
		return err
	}

	rec.peers.ForgetSightings()
	return nil
}
