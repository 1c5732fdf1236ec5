// Package authz authorizes the writes that members forward to the raft leader.
//
// A member may not change what belongs to another active node: its record, its name, and the addresses that it uses or
// has reserved. Everything else is allowed, because users manage networks, nodes, tokens and CAs from any host. Unknown
// keys are allowed too, because they belong to a newer release that is being rolled out.
package authz

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/store"
)

// Leader is implemented by stores that serve forwarded requests. Its methods fail rather than forward again.
type Leader interface {
	LocalTxn(ctx context.Context, t store.Txn) (store.Revision, error)
	LocalRange(ctx context.Context, prefix string) ([]store.Pair, store.Revision, error)
}

// AsLeader returns s as a Leader. It fails for an external store, which every member accesses directly.
func AsLeader(s store.Store) (Leader, error) {
	l, ok := s.(Leader)
	if !ok {
		return nil, fmt.Errorf("this cluster uses an external store, so this host serves no forwarded requests: %w",
			errdefs.ErrFailedPrecondition)
	}
	return l, nil
}

// Guard checks and commits forwarded transactions.
type Guard struct {
	Store store.Store
	// Active reports whether a node currently participates in the cluster.
	Active func(node.ID) bool
	// Refused is called for each transaction that the rules forbid.
	Refused func(caller node.ID, err error)
}

// Txn commits t if caller is a member and may make the change. Both hold at the time of the commit, because an address
// claimed by a node that was just removed would never be freed.
func (g Guard) Txn(ctx context.Context, caller node.ID, t store.Txn) (store.Revision, error) {
	leader, err := AsLeader(g.Store)
	if err != nil {
		return 0, err
	}

	requested := slices.Clip(t.If)
	for fresh := false; ; fresh = true {
		member, err := Membership(ctx, g.Store, caller, fresh)
		if err != nil {
			return 0, err
		}

		seen := []store.Cond{member} // the verdict holds only while the keys it read are unchanged
		refusal := check(caller, t.Then, view{active: g.Active, get: func(key string) ([]byte, bool) {
			p, exists, _ := store.Get(ctx, g.Store, key, false) // a local read cannot fail
			seen = append(seen, store.Cond{Key: key, Rev: p.Rev})
			return p.Value, exists
		}})
		if refusal != nil { // send a condition that cannot hold: the store still reports a duplicate or the caller's own conflict
			seen = []store.Cond{{Key: member.Key}}
		}

		t.If = append(requested, seen...)
		rev, err := leader.LocalTxn(ctx, t)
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

// Membership returns a condition that holds while the node's record is unchanged, or an error if the node is not a
// member. Without fresh, a record in the local replica is enough.
func Membership(ctx context.Context, s store.Store, id node.ID, fresh bool) (store.Cond, error) {
	key := node.Key(id)
	if !fresh {
		if p, known, err := store.Get(ctx, s, key, false); known || err != nil {
			return store.Cond{Key: key, Rev: p.Rev}, err
		}
	}

	leader, err := AsLeader(s)
	if err != nil {
		return store.Cond{}, err
	}

	pairs, _, err := leader.LocalRange(ctx, key) // a new leader may not have applied every entry yet
	if err != nil {
		return store.Cond{}, err
	}
	if len(pairs) == 0 || pairs[0].Key != key {
		return store.Cond{}, fmt.Errorf("node %s is no member: %w", id, errdefs.ErrPermissionDenied)
	}
	return store.Cond{Key: key, Rev: pairs[0].Rev}, nil
}
