package replica

import (
	"cmp"
	"context"
	"errors"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// txnReply carries a conflict as data, because an RPC error would lose its key and revisions.
type txnReply struct {
	Rev      store.Revision       `json:"rev"`
	Conflict *store.ConflictError `json:"conflict,omitempty"`
}

func replyTo(rev store.Revision, err error) (txnReply, error) {
	var conflict *store.ConflictError
	if errors.As(err, &conflict) {
		return txnReply{Conflict: conflict}, nil
	}
	return txnReply{Rev: rev}, err
}

type rangeRequest struct {
	Prefix string `json:"prefix"`
}

type rangeReply struct {
	Pairs []store.Pair   `json:"pairs"`
	Rev   store.Revision `json:"rev"`
}

// forwarder forwards store requests to the leader.
type forwarder struct{ peers *peers.Peers }

// Txn implements raft.Forwarder.
func (f forwarder) Txn(ctx context.Context, leader string, t store.Txn) (store.Revision, error) {
	reply, err := callTxn.Do(ctx, f.peers, node.ID(leader), t)
	if err != nil {
		return 0, err
	}
	if reply.Conflict != nil {
		return 0, reply.Conflict
	}
	return reply.Rev, nil
}

// Range implements raft.Forwarder.
func (f forwarder) Range(ctx context.Context, leader, prefix string) ([]store.Pair, store.Revision, error) {
	reply, err := callRange.Do(ctx, f.peers, node.ID(leader), rangeRequest{Prefix: prefix})
	return reply.Pairs, reply.Rev, err
}

// serveTxn commits a forwarded transaction if its sender is authorized. Like serveRange, it fails on a worker
// (asLeader), and refuses a manager whose copy of the store has diverged from this host's (checkCaller).
func (rep *LocalStore) serveTxn(ctx context.Context, t store.Txn) (txnReply, error) {
	leader, err := asLeader(rep.Backend())
	if err = cmp.Or(err, rep.Histories.checkCaller(ctx)); err != nil {
		return txnReply{}, err
	}

	guard := authz.Guard{
		Policy: rep.policy, Store: leader, Refused: rep.logRefusedWrite,
		From: rpc.Source(ctx), Nodes: rep.local.Known(), Active: rep.active(),
	}
	return replyTo(guard.Txn(ctx, rpc.Peer(ctx), t))
}

func (rep *LocalStore) serveRange(ctx context.Context, r rangeRequest) (rangeReply, error) {
	leader, err := asLeader(rep.Backend())
	if err = cmp.Or(err, rep.Histories.checkCaller(ctx)); err != nil {
		return rangeReply{}, err
	}
	pairs, rev, err := leader.LocalRange(ctx, r.Prefix)
	return rangeReply{Pairs: pairs, Rev: rev}, err
}

func (rep *LocalStore) logRefusedWrite(id node.ID, err error) {
	rep.log.Warn("refused what a member asked for", "node", id, "name", rep.local.NameOf(id), "err", err)
}

// active returns raft's peers that are members and up. The guard protects their node records from changes by other
// managers.
func (rep *LocalStore) active() map[node.ID]bool {
	out := map[node.ID]bool{}
	for _, p := range rep.Configuration() {
		id := node.ID(p.ID)
		_, known := rep.local.Node(id)
		out[id] = known && rep.peers.Alive(id)
	}
	return out
}
