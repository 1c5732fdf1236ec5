package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
)

// Accept allows a member of a restored backup, given by name or ID, to rejoin. Only an operator knows whether it was
// removed after the backup was made.
func (c *Cluster) Accept(ctx context.Context, node string) error {
	id := c.named(node)
	if id == "" || id == c.Self().ID {
		return fmt.Errorf("accept %s: no other node of this cluster has that name or ID (minictl node ls): %w", node, errdefs.ErrNotFound)
	}
	return c.changeTakeover(ctx, c.Epoch(), func(t *Takeover, _ *store.Txn) (bool, error) {
		i := slices.Index(t.Unaccepted, id)
		if i >= 0 {
			t.Unaccepted = slices.Delete(t.Unaccepted, i, i+1)
		}
		return i >= 0, nil
	})
}

// accepted returns an error for a member that has not been accepted since the cluster was restored.
func (c *Cluster) accepted(id NodeID) error {
	if t, ok := c.lastTakeover(c.ctx); !ok || !slices.Contains(t.Unaccepted, id) {
		return nil
	}
	name := c.nameOf(id)
	return fmt.Errorf("this cluster was restored from a backup, and %s may have been removed after that was made: if it is to come back, run `minictl cluster accept %s` on %s: %w",
		name, name, c.Self().Name, errdefs.ErrPermissionDenied)
}

// named returns the ID of the member with that name or ID, or "" if there is none.
func (c *Cluster) named(node string) NodeID {
	for id, n := range c.known() {
		if node == n.Name || node == string(id) {
			return id
		}
	}
	return ""
}
