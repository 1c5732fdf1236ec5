package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/authz"
	"github.com/minictl/minictl/cluster/rpc"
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
type forwarder struct{ c *Cluster }

// Txn implements raft.Forwarder.
func (f forwarder) Txn(ctx context.Context, leader string, t store.Txn) (store.Revision, error) {
	s := f.c.session()
	if s == nil {
		return 0, fmt.Errorf("ask node %s: this host is not listening: %w", leader, errdefs.ErrUnavailable)
	}
	reply, err := rpc.Call[store.Txn, txnReply](ctx, s.client, leader, callTxn, t, false)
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
	s := f.c.session()
	if s == nil {
		return nil, 0, fmt.Errorf("ask node %s: this host is not listening: %w", leader, errdefs.ErrUnavailable)
	}
	reply, err := rpc.Call[rangeRequest, rangeReply](ctx, s.client, leader, callRange, rangeRequest{Prefix: prefix}, true)
	return reply.Pairs, reply.Rev, err
}

// serveTxn commits a forwarded transaction if its sender is authorized.
func (c *Cluster) serveTxn(ctx context.Context, t store.Txn) (txnReply, error) {
	guard := authz.Guard{Store: c.replica(), Active: c.isActive, Refused: c.logRefusedWrite}
	return replyTo(guard.Txn(ctx, NodeID(rpc.Peer(ctx)), t))
}

func (c *Cluster) serveRange(ctx context.Context, r rangeRequest) (rangeReply, error) {
	leader, err := authz.AsLeader(c.replica())
	if err != nil {
		return rangeReply{}, err
	}
	pairs, rev, err := leader.LocalRange(ctx, r.Prefix)
	return rangeReply{Pairs: pairs, Rev: rev}, err
}

func (c *Cluster) logRefusedWrite(id NodeID, err error) {
	c.log.Warn("refused what a member asked for", "node", id, "name", c.nameOf(id), "err", err)
}

// isActive reports whether a node is alive and a raft peer. Removing a node drops it from raft first.
func (c *Cluster) isActive(id NodeID) bool {
	s := c.session()
	return s != nil && s.gossip.Alive(string(id)) && c.isPeer(id)
}
