package authz

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// Leader is a store that serves forwarded requests. Its Local methods fail rather than forward again.
type Leader interface {
	store.Store
	LocalTxn(ctx context.Context, t store.Txn) (store.Revision, error)
	LocalRange(ctx context.Context, prefix string) ([]store.Pair, store.Revision, error)
}

// Guard runs on the leader. It checks and commits the transactions that other members forward to the leader.
type Guard struct {
	Policy Policy
	Store  Leader
	From   netip.Addr            // the source address of the caller's connection
	Nodes  map[node.ID]node.Node // all members
	Active map[node.ID]bool      // the members that are up and are raft peers
	// Refused is called for each transaction that the rules forbid.
	Refused func(caller node.ID, err error)
}

// Txn commits t if caller is a member and may make the change. Both must still hold at the commit, so a node that was
// just removed or demoted cannot make one last write.
func (g Guard) Txn(ctx context.Context, caller node.ID, t store.Txn) (store.Revision, error) {
	// The first attempt reads the local store as it is. Later attempts are fresh: they first wait until the store is up
	// to date. Only a fresh attempt's refusal is final.
	for fresh := false; ; fresh = true {
		record, member, err := g.member(ctx, caller, fresh)
		if err != nil {
			return 0, err
		}

		seen := []store.Cond{member} // the verdict holds only while the keys it read are unchanged
		refusal := g.Policy.Check(&Request{Caller: record, From: g.From, Nodes: g.Nodes, Active: g.Active, Get: func(key string) ([]byte, bool) {
			p, exists, _ := store.Get(ctx, g.Store, key, false) // a local read cannot fail
			seen = append(seen, store.Cond{Key: key, Rev: p.Rev})
			return p.Value, exists
		}}, t)

		// A refused transaction goes to the store without its changes, and with conditions that contradict each other:
		// the caller's record must both be absent and be unchanged. It cannot commit, but the store still recognizes
		// the retry of a committed transaction by its ID, and still reports a failed condition of the caller's own.
		requested, changes := t.If, t.Then
		if refusal != nil {
			requested, changes, seen = g.visible(record, t.If), nil, []store.Cond{{Key: member.Key}, member}
		}

		rev, err := g.Store.LocalTxn(ctx, store.Txn{If: slices.Concat(requested, seen), Then: changes, ID: t.ID})

		// Return every result except a conflict on one of the conditions that were added here.
		var conflict *store.ConflictError
		if !errors.As(err, &conflict) || slices.Contains(requested, store.Cond{Key: conflict.Key, Rev: conflict.Want}) {
			return rev, err
		}
		if refusal != nil && fresh {
			g.Refused(caller, refusal)
			return 0, refusal
		} // otherwise the state has changed: check again
	}
}

// visible returns the conditions on keys that caller may know of.
func (g Guard) visible(caller node.Node, all []store.Cond) []store.Cond {
	return slices.DeleteFunc(slices.Clone(all), func(c store.Cond) bool { return g.Policy.hides(caller, c.Key) })
}

// member is like Membership, but waits until the store is up to date if fresh is set or the first read fails.
func (g Guard) member(ctx context.Context, id node.ID, fresh bool) (node.Node, store.Cond, error) {
	n, unchanged, err := Membership(ctx, g.Store, id)
	if !fresh && err == nil {
		return n, unchanged, nil
	}

	if _, _, err := g.Store.LocalRange(ctx, node.Key(id)); err != nil { // a new leader may not have applied every entry yet
		return n, unchanged, err
	}
	return Membership(ctx, g.Store, id)
}

// Membership returns a member's record in the local replica, and a condition that holds while that is unchanged.
func Membership(ctx context.Context, s store.Store, id node.ID) (node.Node, store.Cond, error) {
	p, known, err := store.Get(ctx, s, node.Key(id), false)
	if err != nil {
		return node.Node{}, store.Cond{}, err
	}
	if !known {
		return node.Node{}, store.Cond{}, fmt.Errorf("node %s is no member: %w", id, errdefs.ErrPermissionDenied)
	}

	n, err := node.Decode(p.Value)
	return n, store.Cond{Key: p.Key, Rev: p.Rev}, err
}
