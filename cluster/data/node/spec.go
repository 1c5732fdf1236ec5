package node

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// Spec holds a node's user-defined settings. Unlike a Node, it may be written by any manager. It is deleted with the
// node.
type Spec struct {
	Labels map[string]string `json:"labels,omitempty"`
	// Availability is whether the node takes services' tasks: active, pause or drain; empty: active.
	Availability string `json:"availability,omitempty"`

	Rev store.Revision `json:"-"` // of the key it was read from; 0: never written
}

// Specs returns the specs in the local replica.
func Specs(ctx context.Context, s store.Store) (map[ID]Spec, error) {
	pairs, _, err := s.Range(ctx, keyspace.SpecPrefix, false)
	if err != nil {
		return nil, fmt.Errorf("read nodes' labels: %w", err)
	}
	out := make(map[ID]Spec, len(pairs))
	for _, p := range pairs {
		spec := Spec{Rev: p.Rev}
		if err := json.Unmarshal(p.Value, &spec); err != nil {
			return nil, fmt.Errorf("read %s: %w: %w", p.Key, err, errdefs.ErrDataLoss)
		}
		out[ID(strings.TrimPrefix(p.Key, keyspace.SpecPrefix))] = spec
	}
	return out, nil
}

// Count returns the number of nodes in the local store. A host's list of members can lag behind: while the store replays its
// log, that list may have nodes that were removed since.
func Count(ctx context.Context, s store.Store) (int, error) {
	pairs, _, err := s.Range(ctx, keyspace.NodePrefix, false)
	if err != nil {
		return 0, fmt.Errorf("count nodes: %w", err)
	}
	return len(pairs), nil
}

// Watch watches all node records and specs; see store.Store.Watch.
func Watch(ctx context.Context, s store.Store) (<-chan []store.Event, error) {
	return s.Watch(ctx, keyspace.AllNodePrefixes)
}

// FirstSpec extends t, which registers a node, to give it an availability before any task can be placed there. An existing spec
// stays, so that a worker cannot undo a drain by joining again.
func FirstSpec(ctx context.Context, s store.Store, id ID, availability string, t *store.Txn) error {
	switch availability {
	case "", "active":
		return nil
	case "pause", "drain":
	default:
		return fmt.Errorf("invalid availability %q: want active, pause or drain: %w", availability, errdefs.ErrInvalidArgument)
	}

	if _, exists, err := store.Get(ctx, s, SpecKey(id), true); err != nil || exists {
		return err
	}

	value, err := json.Marshal(Spec{Availability: availability})
	t.If = append(t.If, store.Cond{Key: SpecKey(id)})
	t.Then = append(t.Then, store.Op{Key: SpecKey(id), Value: value})
	return err
}

// PutSpec writes a member's spec. It returns ErrConflict unless the stored spec has revision spec.Rev, and
// ErrNotFound if there is no such member.
func PutSpec(ctx context.Context, s store.Store, id ID, spec Spec) error {
	_, err := store.Update(ctx, s, func() (store.Txn, error) {
		record, here, err := store.Get(ctx, s, Key(id), true)
		if err != nil {
			return store.Txn{}, err
		}
		if !here {
			return store.Txn{}, fmt.Errorf("node %s not found: %w", id, errdefs.ErrNotFound)
		}

		old, _, err := store.Get(ctx, s, SpecKey(id), true)
		if err != nil {
			return store.Txn{}, err
		}
		if old.Rev != spec.Rev {
			return store.Txn{}, &store.ConflictError{Key: SpecKey(id), Want: spec.Rev, Have: old.Rev}
		}

		value, err := json.Marshal(spec)
		return store.Txn{
			// The condition on the node record keeps a concurrent removal from leaving the spec behind.
			If:   []store.Cond{{Key: record.Key, Rev: record.Rev}, {Key: SpecKey(id), Rev: spec.Rev}},
			Then: []store.Op{{Key: SpecKey(id), Value: value}},
		}, err
	})
	return err
}
