package membership

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/store"
)

// Remove drops another node, with its addresses, its endpoint records and its place in raft. A live node should use Leave,
// and is removed only with force.
//
// The credentials that the node knew are replaced: the join tokens at once, the gossip key as soon as every live member has
// the new one, and the key for secrets with the next secret. A manager also knew the CA's key, which lets it sign
// certificates but not add members; see credentials.Trust.RotateAuthority.
func (m *Membership) Remove(ctx context.Context, nameOrID string, force bool) error {
	if err := m.env.Ops.Begin("change"); err != nil {
		return err
	}
	defer m.env.Ops.Unlock()

	if err := m.env.RequireManager("remove node " + nameOrID); err != nil {
		return err
	}
	if err := m.removeNode(ctx, nameOrID, force); err != nil {
		return fmt.Errorf("remove node %s: %w", nameOrID, err)
	}
	return nil
}

func (m *Membership) removeNode(ctx context.Context, nameOrID string, force bool) error {
	members := m.cfg.View.Members()
	i := slices.IndexFunc(members, func(member node.Member) bool { return member.Name == nameOrID || string(member.ID) == nameOrID })
	if i < 0 {
		return fmt.Errorf("no such node: %w", errdefs.ErrNotFound)
	}
	target := members[i]

	if err := m.checkRemovable(target, members, force); err != nil {
		return err
	}
	if err := m.env.LocalStore.Members.RemoveNode(ctx, target.ID); err != nil {
		return err
	}
	if err := m.revokeCredentials(ctx, target.Node); err != nil {
		return err
	}

	// Wait for this host's node table, so that the user's next command does not list the node.
	ctx, cancel := context.WithTimeout(ctx, core.CallTimeout)
	defer cancel()
	m.env.Local.AwaitRemoval(ctx, target.ID)
	return nil
}

// revokeCredentials retires the join tokens and keys that the removed node has known.
func (m *Membership) revokeCredentials(ctx context.Context, removed node.Node) error {
	ops := trust.RevokeTokens(removed.Role)
	if !removed.IsWorker() { // only managers have the key for secrets
		ops = append(ops, store.Op{Key: keyspace.SealingKey, Delete: true})
	}
	if _, err := m.env.Store.Txn(ctx, store.Txn{Then: ops}); err != nil {
		return err
	}
	return m.cfg.Authority.RotateGossipKey(ctx)
}

// checkRemovable returns an error if target must not be removed.
func (m *Membership) checkRemovable(target node.Member, members []node.Member, force bool) error {
	if target.ID == m.env.Local.Self().ID {
		return fmt.Errorf("it is this host: run `minictl cluster leave`: %w", errdefs.ErrFailedPrecondition)
	}
	if target.Alive() {
		return m.checkLiveNodeRemovable(target, members, force)
	}

	// A node that runs in another partition, after a recovery from a lost quorum, only seems to be down.
	isTarget := func(other peers.OtherEpoch) bool { return other.ID == target.ID }
	if !force && slices.ContainsFunc(m.env.Peers.OtherEpochs(), isTarget) {
		return fmt.Errorf("it was just seen in another partition of this cluster: let it rejoin first, or, if it is compromised, "+
			"remove it with --force: %w", errdefs.ErrFailedPrecondition)
	}
	return nil
}

func (m *Membership) checkLiveNodeRemovable(target node.Member, members []node.Member, force bool) error {
	// Hosts behind NAT may need the target to relay their traffic.
	if relayErr := m.env.Peers.CheckNotNeededAsRelay(target.ID); relayErr != nil {
		if !m.env.Peers.VotersMeetWithout(target.ID, members) {
			// Refuse even with force: there would be no quorum to replace the credentials that the target knows.
			return fmt.Errorf("%w; --force does not help, since the managers would lose each other too: "+
				"if it is compromised, switch it off, and run `minictl cluster recover` here", relayErr)
		}
		if !force {
			return fmt.Errorf("%w; to remove it anyway, use --force", relayErr)
		}
	}

	if !force {
		return fmt.Errorf("it is alive: run `minictl cluster leave` on it, through ssh and not --node, "+
			"or, if it is compromised, remove it with --force: %w", errdefs.ErrFailedPrecondition)
	}

	isOtherVoter := func(member node.Member) bool { return member.Voter && member.ID != target.ID }
	if target.Voter && !slices.ContainsFunc(members, isOtherVoter) {
		return fmt.Errorf("it is alive and the only voting manager: switch it off, and run `minictl cluster recover` here first: %w",
			errdefs.ErrFailedPrecondition)
	}
	return nil
}
