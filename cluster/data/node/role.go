package node

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
)

// Role says how far a node is trusted. Its join token chooses it, and only an operator changes it.
type Role string

// The roles. Only a Worker is restricted, so a standalone host, which has no role, counts as a manager.
const (
	Manager Role = "manager" // has the whole store and all keys, and may vote
	Worker  Role = "worker"  // has only what its own tasks need
)

// IsWorker reports whether the node lacks a manager's rights.
func (n Node) IsWorker() bool { return n.Role == Worker }

// ChangeRole returns the transaction that gives a node a role. It also rewrites the node's Spec (its labels and
// availability) unchanged. API clients use the Spec's revision as the node's version, and an update that is based on
// the old role must fail.
func ChangeRole(ctx context.Context, s store.Store, id ID, role Role) (store.Txn, error) {
	record, here, err := store.Get(ctx, s, Key(id), true)
	if err != nil {
		return store.Txn{}, err
	}
	if !here {
		return store.Txn{}, fmt.Errorf("node %s not found: %w", id, errdefs.ErrNotFound)
	}

	n, err := Decode(record.Value)
	if err != nil {
		return store.Txn{}, err
	}

	n.Role = role
	value, err := json.Marshal(n)
	if err != nil {
		return store.Txn{}, err
	}

	spec := json.RawMessage("{}")
	unchanged, err := store.GetJSON(ctx, s, SpecKey(id), true, &spec)
	return store.Txn{
		If:   []store.Cond{{Key: record.Key, Rev: record.Rev}, unchanged},
		Then: []store.Op{{Key: record.Key, Value: value}, {Key: SpecKey(id), Value: spec}},
	}, err
}
