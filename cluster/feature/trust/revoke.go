package trust

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// RevokeTokens returns the operations that revoke the join tokens that a node of that role has known: all tokens for a
// manager, and the workers' tokens for a worker.
func RevokeTokens(role node.Role) []store.Op {
	ops := []store.Op{{Key: keyspace.WorkerTokenPrefix, Prefix: true}}
	if role != node.Worker {
		ops = append(ops, store.Op{Key: keyspace.TokenPrefix, Prefix: true})
	}
	return ops
}

// Revoke extends t, which demotes the named host, to revoke the join tokens and retire the sealing key, which encrypts
// secrets. It adds the host to keyspace.Exposed, the list of former managers that have had the CA's key. Replacing the
// CA is left to the operator, because that changes every join token once more.
func Revoke(ctx context.Context, s store.Store, name string, t *store.Txn) error {
	var exposed []string
	unchanged, err := store.GetJSON(ctx, s, keyspace.Exposed, true, &exposed)
	if err != nil {
		return err
	}

	value, err := json.Marshal(slices.Compact(slices.Sorted(slices.Values(append(exposed, name)))))
	t.If = append(t.If, unchanged)
	t.Then = append(t.Then, RevokeTokens(node.Manager)...)
	t.Then = append(t.Then, store.Op{Key: keyspace.SealingKey, Delete: true}, store.Op{Key: keyspace.Exposed, Value: value})
	return err
}

// Exposed returns the names of the hosts that were demoted since the CA was last replaced.
func (m *Manager) Exposed(ctx context.Context) (names []string) {
	_, _ = store.GetJSON(ctx, m.store, keyspace.Exposed, false, &names) // a local read cannot fail
	return names
}
