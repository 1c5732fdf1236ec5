package object

import (
	"context"

	"github.com/minictl/minictl/cluster/store"
)

// KeyGrant is the prefix of the grants; see Grant.Key.
const KeyGrant = "network-grant/"

// Grant lets a container of `compose run` on a worker use its service's networks, even those that are closed to workers. A manager
// writes it, and the worker deletes it with the container.
type Grant struct {
	ID        string   `json:"id"` // of the one-off's task, which is not stored
	Node      string   `json:"node"`
	Container string   `json:"container"` // name
	Networks  []string `json:"networks"`  // IDs
	Stack     string   `json:"stack,omitempty"`
}

// Key returns the grant's key in the store.
func (g Grant) Key() string { return GrantsOf(g.Node) + g.ID }

// GrantsOf returns the prefix of a node's grants.
func GrantsOf(node string) string { return KeyGrant + node + "/" }

// Grants returns a node's grants, from this host's copy of the store.
func Grants(ctx context.Context, s store.Store, node string) ([]*Grant, error) {
	return list(ctx, s, GrantsOf(node), store.ReadLocal, func(*Grant, store.Pair) {})
}
