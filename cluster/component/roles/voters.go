package roles

import (
	"context"
	"time"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// RunVoterReconciler keeps raft's voters in line with the nodes' roles whenever this host leads, until ctx ends.
func (c *Changer) RunVoterReconciler(ctx context.Context) {
	for range wait.Every(ctx, time.Second) {
		c.recordMissingRoles(ctx)
		c.env.LocalStore.ReconcileVoters(ctx)
	}
}

// recordMissingRoles has the leader store a role for each member that joined under a release without roles. Until then,
// the member's role is derived from whether it votes. The role would change with the voters, and services' replicas that
// are placed by role would move.
func (c *Changer) recordMissingRoles(ctx context.Context) {
	if !c.env.Local.Clustered() || c.env.UsesExternalStore() || !c.env.LocalStore.Leads() {
		return
	}

	for id, record := range c.env.Local.Known() {
		if record.Role != "" || !c.env.LocalStore.IsPeer(id) {
			continue
		}
		// Inherited is the role that the member is treated as having until now.
		member := node.Member{Node: record, Voter: c.env.LocalStore.IsVoter(id)}
		if err := c.setRoleIfMissing(ctx, id, member.Inherited()); err != nil {
			c.env.Log.Debug("cannot record a node's role yet", "node", id, "err", err)
		}
	}
}

// setRoleIfMissing writes role to a node's stored record, unless the record has a role by now.
func (c *Changer) setRoleIfMissing(ctx context.Context, id node.ID, role node.Role) error {
	ctx, cancel := context.WithTimeout(ctx, core.CallTimeout)
	defer cancel()

	var stored node.Node
	ifUnchanged, err := store.GetJSON(ctx, c.env.Store, node.Key(id), store.ReadFromLeader, &stored)
	if err != nil {
		return err
	}
	if stored.Role != "" {
		return nil
	}

	txn, err := node.ChangeRole(ctx, c.env.Store, id, role)
	if err != nil {
		return err
	}
	txn.If = append(txn.If, ifUnchanged)
	_, err = c.env.Store.Txn(ctx, txn)
	return err
}
