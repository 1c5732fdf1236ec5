package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
)

// leaveTimeout bounds each step of Leave that depends on other members.
const leaveTimeout = 10 * time.Second

// Leave takes this host out of its cluster. The other members delete its node record, addresses and endpoint records. The
// host becomes standalone, with a new identity and an empty store. If the members cannot be notified, Leave fails and
// changes nothing, unless force is set.
func (m *Membership) Leave(ctx context.Context, force bool) error {
	if err := m.env.Ops.Begin("leave"); err != nil {
		return err
	}
	defer m.env.Ops.Unlock()

	state := m.env.Local.State()
	if !state.Clustered {
		return fmt.Errorf("leave cluster: this host is not in a cluster with others: %w", errdefs.ErrFailedPrecondition)
	}
	if state.Standing != machine.Host {
		// This machine may be a clone, started from a copy of a member's disk. It must not remove the real member's node.
		return m.env.Clones.Withdraw(ctx, m.cfg.Lifecycle.LeaveLocally)
	}
	if !force && !state.Leaving {
		// Hosts behind NAT may need this host to relay their traffic.
		if err := m.env.Peers.CheckNotNeededAsRelay(state.Self.ID); err != nil {
			return fmt.Errorf("leave cluster: %w; to leave anyway, use --force", err)
		}
	}
	if err := m.env.Config.Step("leave-cluster"); err != nil { // tests inject a failure here
		return fmt.Errorf("leave cluster: %w", err)
	}

	if err := m.flushPartitions(ctx); err != nil {
		if !force {
			return fmt.Errorf("leave cluster: %w: to leave without the others' knowledge use --force", err)
		}
		m.env.Log.Warn("leaving with unmerged objects from an abandoned partition", "err", err)
	}

	// The background loop that chooses raft's voters would undo this host's departure from raft.
	resumeVoters := m.env.LocalStore.Members.PauseVoters()
	defer resumeVoters()

	err := m.saveLeaving(true)
	if err == nil || force {
		deregisterErr := m.deregister(ctx)
		err = errors.Join(err, deregisterErr)
	}
	if err != nil {
		if !force {
			undoErr := m.saveLeaving(false)
			return errors.Join(fmt.Errorf("leave cluster: %w; to leave anyway, without telling the others, use --force", err), undoErr)
		}
		m.env.Log.Warn("left the cluster without the others' knowledge", "err", err)
	}

	_ = m.env.Config.Step("leave-said") // an error can no longer stop the leave
	return m.cfg.Lifecycle.LeaveLocally()
}

// flushPartitions writes to the store what only this host may know from a time when the cluster was split: the nodes
// that joined its part, and the last revision of that part's store. It fails while networks that were created in that
// part have yet to be merged into the cluster's store.
func (m *Membership) flushPartitions(ctx context.Context) error {
	ctx, cancel := m.env.Ops.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	return m.cfg.Partitions.Flush(ctx)
}

// saveLeaving persists whether a Leave is in progress, so that the next daemon finishes the Leave after a crash.
func (m *Membership) saveLeaving(leaving bool) error {
	return m.env.Local.Update(func(state *statedir.State) { state.Leaving = leaving })
}

// deregister has this host's node record deleted from the cluster's store, and leaves gossip.
func (m *Membership) deregister(ctx context.Context) error {
	if m.env.UsesExternalStore() {
		return m.deregisterFromExternalStore(ctx)
	}

	session := m.env.Peers.Session()
	if session == nil || len(m.env.Peers.LiveManagers()) == 0 {
		return m.cfg.Roster.RequireOnlyMember() // no manager can be told, which is an error unless this host is alone
	}

	// Hand leadership over first: if that fails, nothing has changed.
	if group, ok := m.env.LocalStore.Members.Voters(); ok && group.Quorum.IsLeader() {
		ctx, cancel := m.env.Ops.WithTimeout(ctx, leaveTimeout)
		defer cancel()
		if err := group.StepDown(ctx); err != nil {
			return err
		}
	}

	timeout := leaveTimeout
	if m.env.LocalStore.LeaderExpected() {
		timeout = core.OperationTimeout // an election may come first
	}
	ctx, cancel := m.env.Ops.WithTimeout(ctx, timeout)
	defer cancel()
	if err := m.cfg.Roster.RequestRemoval(ctx, session, m.env.Local.Self().ID); err != nil {
		return err
	}
	m.cfg.Port.LeaveGossip()
	return nil
}

// deregisterFromExternalStore needs no other member, because this host writes to the external store itself.
func (m *Membership) deregisterFromExternalStore(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	if err := node.Remove(ctx, m.env.Store, m.env.Local.Self().ID); err != nil {
		return err
	}
	if len(m.env.Peers.Live()) > 0 {
		m.cfg.Port.LeaveGossip()
	}
	return nil
}
