package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
)

// prefixNodeSpec is where the Store has the NodeSpecs, by node.
const prefixNodeSpec = "node-spec/"

func nodeSpecKey(id NodeID) string { return prefixNodeSpec + string(id) }

// NodeSpec holds a node's user-defined settings. Unlike a Node, it may be written by any member. It is deleted with the
// node.
type NodeSpec struct {
	Labels map[string]string `json:"labels,omitempty"`
	// Availability is whether the node takes services' tasks: active, pause or drain; empty: active.
	Availability string `json:"availability,omitempty"`

	Rev store.Revision `json:"-"` // of the key it was read from; 0: never written
}

// NodeSpecs returns the specs in the local replica.
func NodeSpecs(ctx context.Context, s store.Store) (map[NodeID]NodeSpec, error) {
	pairs, _, err := s.Range(ctx, prefixNodeSpec, false)
	if err != nil {
		return nil, fmt.Errorf("read nodes' labels: %w", err)
	}
	out := make(map[NodeID]NodeSpec, len(pairs))
	for _, p := range pairs {
		spec := NodeSpec{Rev: p.Rev}
		if err := json.Unmarshal(p.Value, &spec); err != nil {
			return nil, fmt.Errorf("read %s: %w: %w", p.Key, err, errdefs.ErrDataLoss)
		}
		out[NodeID(strings.TrimPrefix(p.Key, prefixNodeSpec))] = spec
	}
	return out, nil
}

// CountNodes returns the number of nodes in the local replica. Members can lag behind it: while a replica replays its
// log, Members may list nodes that were removed since.
func CountNodes(ctx context.Context, s store.Store) (int, error) {
	pairs, _, err := s.Range(ctx, prefixNode, false)
	if err != nil {
		return 0, fmt.Errorf("count nodes: %w", err)
	}
	return len(pairs), nil
}

// prefixNodes is where all begins that the Store has about nodes.
const prefixNodes = "node"

// WatchNodes watches all node records and specs; see store.Store.Watch.
func WatchNodes(ctx context.Context, s store.Store) (<-chan []store.Event, error) {
	return s.Watch(ctx, prefixNodes)
}

// PutNodeSpec writes a member's spec. It returns ErrConflict unless the stored spec has revision spec.Rev, and
// ErrNotFound if there is no such member.
func PutNodeSpec(ctx context.Context, s store.Store, id NodeID, spec NodeSpec) error {
	old, _, err := store.Get(ctx, s, nodeSpecKey(id), true) // the transaction fails unless this is spec.Rev
	if err != nil {
		return fmt.Errorf("change node %s: %w", id, err)
	}

	value, err := store.Carry(old.Value, spec)
	if err != nil {
		return err
	}

	for {
		node, here, err := store.Get(ctx, s, nodeKey(id), true)
		if err != nil {
			return fmt.Errorf("change node %s: %w", id, err)
		}
		if !here {
			return fmt.Errorf("node %s not found: %w", id, errdefs.ErrNotFound)
		}

		_, err = s.Txn(ctx, store.Txn{
			// The condition on the node record keeps a concurrent removal from leaving the spec behind.
			If:   []store.Cond{{Key: node.Key, Rev: node.Rev}, {Key: nodeSpecKey(id), Rev: spec.Rev}},
			Then: []store.Op{{Key: nodeSpecKey(id), Value: value}},
		})
		if err == nil {
			return nil
		}

		var conflict *store.ConflictError
		if !errors.As(err, &conflict) || conflict.Key != node.Key {
			return fmt.Errorf("change node %s: %w", id, err)
		}
	}
}
