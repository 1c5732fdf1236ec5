package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// Key returns the store key of a node's record.
func Key(id ID) string { return keyspace.NodePrefix + string(id) }

// NameKey returns the store key that claims a name. Names are case-insensitive.
func NameKey(name string) string { return keyspace.NamePrefix + strings.ToLower(name) }

// SpecKey returns the store key of a node's user-defined settings.
func SpecKey(id ID) string { return keyspace.SpecPrefix + string(id) }

// DecodeAll returns the node records in pairs. It logs and skips invalid ones.
func DecodeAll(pairs []store.Pair, log *slog.Logger) map[ID]Node {
	table := map[ID]Node{}
	for _, p := range pairs {
		n, err := Decode(p.Value)
		if err != nil || Key(n.ID) != p.Key {
			log.Warn("ignored node record", "key", p.Key, "err", err)
			continue
		}
		table[n.ID] = n
	}
	return table
}

// NameTakenError is returned by Register when another node has the name.
type NameTakenError struct{ Holder ID }

// Error implements error.
func (e *NameTakenError) Error() string { return "the name belongs to node " + string(e.Holder) }

// Register writes a node's record and claims its name. Of two hosts that claim one name, the second gets a
// *NameTakenError. A host may register again under the same ID after a failed join.
//
// extend may add to the transaction. It is called once per attempt.
func Register(ctx context.Context, s store.Store, n Node, extend func(*store.Txn) error) error {
	_, err := store.Update(ctx, s, func() (store.Txn, error) {
		cond := store.Cond{Key: NameKey(n.Name)}
		p, ok, err := store.Get(ctx, s, cond.Key, true)
		if err != nil {
			return store.Txn{}, fmt.Errorf("register node %s: %w", n.Name, err)
		}

		if ok {
			var holder ID
			if err := json.Unmarshal(p.Value, &holder); err != nil || holder != n.ID {
				return store.Txn{}, &NameTakenError{holder}
			}
			cond.Rev = p.Rev
		}

		t, err := store.JSONTxn([]store.Cond{cond}, map[string]any{Key(n.ID): n, cond.Key: n.ID}, formerName(ctx, s, n)...)
		if err == nil {
			err = extend(&t)
		}
		return t, err
	})
	return err
}

// formerName returns the operation that frees the name n used in an earlier attempt, if that differs.
func formerName(ctx context.Context, s store.Store, n Node) []store.Op {
	p, ok, err := store.Get(ctx, s, Key(n.ID), false)
	if err != nil || !ok {
		return nil
	}
	was, err := Decode(p.Value)
	if err != nil || NameKey(was.Name) == NameKey(n.Name) {
		return nil
	}
	return []store.Op{{Key: NameKey(was.Name), Delete: true}}
}

// Update replaces a node's record with the result of current, but keeps a stored role. It does nothing if the record is
// unchanged or the node has been removed.
//
// Update calls current again after its read, which may wait long for a leader, so it never writes a stale record.
func Update(ctx context.Context, s store.Store, current func() Node) error {
	p, ok, err := store.Get(ctx, s, Key(current().ID), true)
	n := current()
	// The keys differ if this host has taken a new ID during the read, as it does when it leaves.
	if err != nil || !ok || p.Key != Key(n.ID) {
		return err
	}

	if was, err := Decode(p.Value); err == nil {
		n.Role = cmp.Or(was.Role, n.Role)
	}

	b, err := json.Marshal(n)
	if err != nil || bytes.Equal(b, p.Value) {
		return err
	}

	_, err = s.Txn(ctx, store.Txn{
		If:   []store.Cond{{Key: p.Key, Rev: p.Rev}},
		Then: []store.Op{{Key: p.Key, Value: b}},
	})
	return err
}

// Remove deletes a node and its addresses from the store. Addresses go first, so that the removal can be repeated after
// a crash. A second pass frees addresses that the node claimed in the meantime.
func Remove(ctx context.Context, s store.Store, id ID) error {
	ops, err := freeAddresses(ctx, s, id)
	if err != nil {
		return err
	}

	nodes, _, err := s.Range(ctx, Key(id), true)
	if err != nil {
		return fmt.Errorf("drop node: %w", err)
	}

	for _, p := range nodes {
		if n, err := Decode(p.Value); err == nil && n.ID == id {
			ops = append(ops, store.Op{Key: NameKey(n.Name), Delete: true})
		}
	}

	ops = append(ops, store.Op{Key: SpecKey(id), Delete: true}, store.Op{Key: Key(id), Delete: true})
	if err := commitBatches(ctx, s, ops); err != nil {
		return err
	}

	if ops, err = freeAddresses(ctx, s, id); err != nil {
		return err
	}
	return commitBatches(ctx, s, ops)
}

// freeAddresses returns the operations that delete a node's addresses.
func freeAddresses(ctx context.Context, s store.Store, id ID) (ops []store.Op, err error) {
	pairs, _, err := s.Range(ctx, keyspace.AddressPrefix, true)
	if err != nil {
		return nil, fmt.Errorf("free addresses: %w", err)
	}
	for _, p := range pairs {
		var v struct {
			Node ID `json:"node"`
		}
		if json.Unmarshal(p.Value, &v) == nil && v.Node == id {
			ops = append(ops, store.Op{Key: p.Key, Delete: true})
		}
	}
	return ops, nil
}

// commitBatches commits ops in as many transactions as needed.
func commitBatches(ctx context.Context, s store.Store, ops []store.Op) error {
	for len(ops) > 0 {
		n := min(len(ops), store.BatchOps)
		if _, err := s.Txn(ctx, store.Txn{Then: ops[:n]}); err != nil {
			return fmt.Errorf("drop node: %w", err)
		}
		ops = ops[n:]
	}
	return nil
}
