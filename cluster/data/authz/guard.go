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

// Guard checks and commits forwarded transactions.
type Guard struct {
	Policy Policy
	Store  Leader
	From   netip.Addr // see Request
	Nodes  map[node.ID]node.Node
	Active map[node.ID]bool
	// Refused is called for each transaction that the rules forbid.
	Refused func(caller node.ID, err error)
}

// Txn commits t if caller is a member and may make the change. Both must still hold at the commit, so a node that was
// just removed or demoted cannot make one last write.
func (g Guard) Txn(ctx context.Context, caller node.ID, t store.Txn) (store.Revision, error) {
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

		// A refused transaction goes to the store without its changes, and with conditions that contradict each other. The
		// store then still reports a duplicate, or the caller's own conflict.
		requested, changes := t.If, t.Then
		if refusal != nil {
			requested, changes, seen = g.visible(record, t.If), nil, []store.Cond{{Key: member.Key}, member}
		}

		rev, err := g.Store.LocalTxn(ctx, store.Txn{If: slices.Concat(requested, seen), Then: changes, ID: t.ID})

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
