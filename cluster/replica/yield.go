package replica

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// Each host reserves a few IP addresses of the cluster's networks, so that it can start containers without a leader. A
// host that needs an address from another host's reserve asks that host to yield it.

// YieldFunc commits or refuses another member's transaction that takes addresses from this host.
type YieldFunc func(ctx context.Context, t store.Txn) (store.Revision, error)

// ServeYield sets the handler for other members' Yield; nil refuses all. Until then they get rpc.ErrStarting.
func (rep *LocalStore) ServeYield(f YieldFunc) { rep.yield.Store(&f) }

// Yield asks owner to commit a transaction that takes addresses away from it. Only the owner knows whether it is using
// a reserved address. If it refuses, Yield returns its error.
func (rep *LocalStore) Yield(ctx context.Context, owner node.ID, t store.Txn) (store.Revision, error) {
	reply, err := callYield.Do(ctx, rep.peers, owner, t)
	if err != nil {
		return 0, err
	}
	if reply.Conflict != nil {
		return 0, reply.Conflict
	}
	_ = rep.Backend().WaitApplied(ctx, uint64(reply.Rev)) // lets the caller read its write, which is committed anyway
	return reply.Rev, nil
}

// serveYield is the owner's side of Yield. The owner commits t with its own rights, so t may only claim addresses.
func (rep *LocalStore) serveYield(ctx context.Context, t store.Txn) (txnReply, error) {
	yield := rep.yield.Load()
	if yield == nil {
		return txnReply{}, rpc.ErrStarting
	}
	if *yield == nil {
		return txnReply{}, fmt.Errorf("yield: this host does not hand over addresses: %w", errdefs.ErrNotImplemented)
	}

	// member is a condition that fails the transaction if the asker is removed meanwhile. A removed node's address
	// would never be freed.
	asker, member, err := authz.Membership(ctx, rep.Backend(), rpc.Peer(ctx))
	if err != nil {
		return txnReply{}, err
	}
	if err := authz.CheckYield(asker, t); err != nil {
		rep.logRefusedWrite(asker.ID, err)
		return txnReply{}, err
	}

	t.If = append(slices.Clip(t.If), member)
	return replyTo((*yield)(ctx, t))
}
