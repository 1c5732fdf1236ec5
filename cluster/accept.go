package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
)

// Accept allows a member of a restored backup, given by name or ID, to rejoin. Only an operator knows whether it was
// removed after the backup was made.
func (c *Cluster) Accept(ctx context.Context, node string) error {
	id := c.resolve(node)
	if id == "" || id == c.Self().ID {
		return fmt.Errorf("accept %s: no other node of this cluster has that name or ID (minictl node ls): %w", node, errdefs.ErrNotFound)
	}
	return c.ledger.Accept(ctx, id)
}

// checkAccepted returns an error for a member that has not been accepted since the cluster was restored.
func (c *Cluster) checkAccepted(id NodeID) error {
	if t, ok := c.ledger.Last(c.ctx); !ok || !slices.Contains(t.Unaccepted, id) {
		return nil
	}
	name := c.nameOf(id)
	return fmt.Errorf("this cluster was restored from a backup, and %s may have been removed after that was made: "+
		"if it is to come back, run `minictl cluster accept %s` on %s: %w",
		name, name, c.Self().Name, errdefs.ErrPermissionDenied)
}

// resolve returns the ID of the member with that name or ID, or "" if there is none.
func (c *Cluster) resolve(node string) NodeID {
	for id, n := range c.known() {
		if node == n.Name || node == string(id) {
			return id
		}
	}
	return ""
}
