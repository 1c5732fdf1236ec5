package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/authz"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// Yield asks owner to commit a transaction that takes addresses away from it. Only the owner knows whether it is using
// a reserved address. If it refuses, Yield returns its error.
func (c *Cluster) Yield(ctx context.Context, owner NodeID, t store.Txn) (store.Revision, error) {
	s := c.session()
	if s == nil {
		return 0, fmt.Errorf("ask node %s: this host is not listening: %w", owner, errdefs.ErrUnavailable)
	}
	reply, err := rpc.Call[store.Txn, txnReply](ctx, s.client, string(owner), callYield, t, false)
	if err != nil {
		return 0, err
	}
	if reply.Conflict != nil {
		return 0, reply.Conflict
	}
	_ = c.replica().WaitApplied(ctx, uint64(reply.Rev)) // read your writes, as after Txn
	return reply.Rev, nil
}

func (c *Cluster) serveYield(ctx context.Context, t store.Txn) (txnReply, error) {
	if c.cfg.Yield == nil {
		return txnReply{}, fmt.Errorf("yield: this host does not hand over addresses: %w", errdefs.ErrNotImplemented)
	}

	asker := NodeID(rpc.Peer(ctx))
	if err := authz.CheckYield(asker, t); err != nil {
		c.logRefusedWrite(asker, err)
		return txnReply{}, err
	}

	member, err := authz.Membership(ctx, c.replica(), asker, false) // an address claimed by a removed node would never be freed
	if err != nil {
		return txnReply{}, err
	}

	t.If = append(slices.Clip(t.If), member)
	rev, err := c.cfg.Yield(ctx, t)
	return replyTo(rev, err)
}
