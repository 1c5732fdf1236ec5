package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/runtime/wait"
)

// leaveNotice is how long a leaving host waits for its gossip announcement to go out.
const leaveNotice = time.Second

// leaveTimeout bounds each step of Leave that depends on other members.
const leaveTimeout = 10 * time.Second

// Leave takes this host out of its cluster. The others delete its node record, addresses and endpoint records. It
// becomes a cluster of one with a new identity and an empty store. If the others cannot be notified, Leave fails and
// changes nothing, unless force is set.
func (ms *Membership) Leave(ctx context.Context, force bool) error {
	if err := ms.ops.begin("leave"); err != nil {
		return err
	}
	defer ms.ops.unlock()

	if !ms.local.Clustered() {
		return fmt.Errorf("leave cluster: this host is not in a cluster with others: %w", errdefs.ErrFailedPrecondition)
	}
	if ms.local.State().Standing != machine.Host { // the node is not this machine's to remove
		return ms.clones.Withdraw(ctx, ms.lifecycle.depart)
	}
	if err := ms.peers.CheckSpare(ms.local.Self().ID); err != nil && !force && !ms.local.State().Leaving {
		return fmt.Errorf("leave cluster: %w; to leave anyway, use --force", err)
	}
	if err := ms.cfg.Step("leave-cluster"); err != nil {
		return fmt.Errorf("leave cluster: %w", err)
	}

	if err := ms.partitions.flushLedger(ctx); err != nil {
		if !force {
			return fmt.Errorf("leave cluster: %w: to leave without the others' knowledge use --force", err)
		}
		ms.log.Warn("leaving with unmerged objects from an abandoned partition", "err", err)
	}

	resume := ms.replica.PauseVoters()
	defer resume()

	goodbye := ms.announceLeave
	if ms.local.State().Store != "" {
		goodbye = ms.leaveExternal
	}

	err := ms.setLeaving(true)
	if err == nil || force {
		err = errors.Join(err, goodbye(ctx))
	}
	if err != nil {
		if !force {
			return errors.Join(fmt.Errorf("leave cluster: %w; to leave anyway, without telling the others, use --force", err), ms.setLeaving(false))
		}
		ms.log.Warn("left the cluster without the others' knowledge", "err", err)
	}

	_ = ms.cfg.Step("leave-said") // past the point of no return
	return ms.lifecycle.depart()
}

// setLeaving persists that a Leave is in progress, so that the next daemon finishes it after a crash.
func (ms *Membership) setLeaving(on bool) error {
	return ms.local.Update(func(st *statedir.State) { st.Leaving = on })
}

// hasForgotten reports whether the result of AskForget shows that the member has dropped this host: the call succeeded
// or the connection was rejected. A fenced connection does not count, because that member is in another epoch and still
// expects this host.
func hasForgotten(err error) bool {
	var answered *rpc.Error
	return err == nil || errdefs.IsPermissionDenied(err) && !errors.As(err, &answered) && !errors.Is(err, transport.ErrFenced)
}

// announceLeave has the other members drop this host.
func (ms *Membership) announceLeave(ctx context.Context) error {
	self := ms.local.Self()
	s := ms.peers.Session()
	if s == nil || len(ms.peers.LiveManagers()) == 0 {
		return ms.checkLastMember()
	}

	if g, ok := ms.replica.Voters(); ok && g.Quorum.IsLeader() { // hand over first: if that fails, nothing has changed
		ctx, cancel := ms.ops.withTimeout(ctx, leaveTimeout)
		defer cancel()
		if err := g.StepDown(ctx); err != nil {
			return err
		}
	}

	ctx, cancel := ms.ops.withTimeout(ctx, leaveTimeout)
	defer cancel()

	if err := ms.askForget(ctx, s, self.ID); err != nil {
		return err
	}
	if err := s.Gossip.Leave(leaveNotice); err != nil {
		ms.log.Debug("leave gossip", "err", err) // they notice in seconds, and the node record is gone
	}
	return nil
}

// checkLastMember is for a host that has nobody to tell. It may leave only if no member depends on it.
func (ms *Membership) checkLastMember() error {
	switch {
	case len(ms.local.Known()) <= 1:
		return nil
	case len(ms.local.Managers()) == 0:
		return fmt.Errorf("this host is the last manager, and the workers would be left without one: "+
			"run `minictl node promote` for one of them first: %w", errdefs.ErrFailedPrecondition)
	case len(ms.peers.Live()) > 0:
		return fmt.Errorf("no other manager is alive: %w", errdefs.ErrUnavailable)
	}
	return fmt.Errorf("no other member is alive: %w", errdefs.ErrUnavailable)
}

// askForget asks another member to drop this host. It cannot do so itself, because its requests are rejected halfway
// through.
func (ms *Membership) askForget(ctx context.Context, client rpc.Sender, self NodeID) error {
	for {
		to, ok := ms.replica.Leader()
		if live := ms.peers.LiveManagers(); (!ok || to == self) && len(live) > 0 {
			to = live[0].ID
		}
		if to == self { // the successor has handed the lead back and left; asking itself would pass for a confirmation
			return ms.checkLastMember()
		}

		err := replica.AskForget(ctx, client, to, self)
		if hasForgotten(err) {
			return nil
		}
		if !wait.Sleep(ctx, 20*time.Millisecond) { // the successor may not know yet that it leads
			return err
		}
	}
}

// leaveExternal deletes this host from the store and notifies the other members.
func (ms *Membership) leaveExternal(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	if err := node.Remove(ctx, ms.store, ms.local.Self().ID); err != nil {
		return err
	}
	if s := ms.peers.Session(); s != nil && len(ms.peers.Live()) > 0 {
		if err := s.Gossip.Leave(leaveNotice); err != nil {
			ms.log.Debug("leave gossip", "err", err) // they notice in seconds, and the node record is gone
		}
	}
	return nil
}
