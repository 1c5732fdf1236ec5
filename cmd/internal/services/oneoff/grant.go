package oneoff

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// grantNetworks lets a one-off on a worker use its service's networks. A stack's networks take no other containers of workers.
func (m *Manager) grantNetworks(ctx context.Context, o order) error {
	grant := object.Grant{ID: o.Task.ID, Node: o.Task.Node, Container: name(o.Run, o.Task.ID), Stack: o.Run.Stack}
	for _, attachment := range o.Task.Spec.Networks {
		grant.Networks = append(grant.Networks, attachment.Target)
	}

	if err := store.PutJSON(ctx, m.Files.Store, nil, map[string]any{grant.Key(): grant}); err != nil {
		return fmt.Errorf("open the networks of %s to the container: %w", o.Run.Service, err)
	}
	return nil
}

// awaitGrant waits until this host's copy of the store has a one-off's grant.
func (h *Host) awaitGrant(ctx context.Context, id string) error {
	_, _, err := store.Get(ctx, h.Store, object.Grant{ID: id, Node: h.Self()}.Key(), store.ReadFromLeader)
	return err
}

// dropGrant deletes a one-off's grant, if it has one. After a failure, a sweep tries again.
func (h *Host) dropGrant(ctx context.Context, id string) {
	key := object.Grant{ID: id, Node: h.Self()}.Key()
	if _, found, _ := store.Get(ctx, h.Store, key, store.ReadLocal); !found {
		return
	}
	if _, err := h.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: key, Delete: true}}}); err != nil {
		h.Log.Debug("cannot delete a one-off's grant yet", "id", id, "err", err)
	}
}

// sweepGrants deletes the grants that have no container, now and at the previous sweep: a manager writes a grant before it orders the
// container. exists has the IDs of the one-offs that have a container.
func (h *Host) sweepGrants(ctx context.Context, exists map[string]bool) {
	grants, _ := object.Grants(ctx, h.Store, h.Self()) // the next sweep tries again

	unused := map[string]bool{}
	for _, grant := range grants {
		_, isOrdered := h.ordered.Load(grant.ID)
		unused[grant.ID] = !exists[grant.ID] && !isOrdered
		if unused[grant.ID] && h.unusedGrants[grant.ID] {
			h.dropGrant(ctx, grant.ID)
		}
	}
	h.unusedGrants = unused
}
