package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/statedir"
	"github.com/minictl/minictl/cluster/transport"
)

// leaveNotice is how long a leaving host waits for its gossip announcement to go out.
const leaveNotice = time.Second

// leaveTimeout bounds each step of Leave that depends on other members.
const leaveTimeout = 10 * time.Second

// Leave takes this host out of its cluster. The others delete its node record, addresses and endpoint records. It
// becomes a cluster of one with a new identity and an empty store. If the others cannot be notified, Leave fails and
// changes nothing, unless force is set.
func (c *Cluster) Leave(ctx context.Context, force bool) error {
	if err := c.begin("leave"); err != nil {
		return err
	}
	defer c.op.Unlock()

	if !c.Clustered() {
		return fmt.Errorf("leave cluster: this host is not in a cluster with others: %w", errdefs.ErrFailedPrecondition)
	}
	if err := c.cfg.Step("leave-cluster"); err != nil {
		return fmt.Errorf("leave cluster: %w", err)
	}

	if err := c.flushLedger(ctx); err != nil {
		if !force {
			return fmt.Errorf("leave cluster: %w: to leave without the others' knowledge use --force", err)
		}
		c.log.Warn("leaving with unmerged objects from an abandoned partition", "err", err)
	}

	c.leaving.Store(true)
	defer c.leaving.Store(false)

	goodbye := c.announceLeave
	if c.ExternalStore() != "" {
		goodbye = c.leaveExternal
	}

	err := c.setLeaving(true)
	if err == nil || force {
		err = errors.Join(err, goodbye(ctx))
	}
	if err != nil {
		if !force {
			return errors.Join(fmt.Errorf("leave cluster: %w: to leave without the others' knowledge use --force", err), c.setLeaving(false))
		}
		c.log.Warn("left the cluster without the others' knowledge", "err", err)
	}

	_ = c.cfg.Step("leave-said") // past the point of no return
	return c.depart()
}

// flushLedger passes on what only this host may know of partitions that it has abandoned.
func (c *Cluster) flushLedger(ctx context.Context) error {
	if len(c.known()) <= 1 || c.ExternalStore() != "" {
		return nil
	}
	ctx, cancel := c.withTimeout(ctx, leaveTimeout)
	defer cancel()
	return c.ledger.Flush(ctx)
}

// depart is the local part of Leave, after the others have been notified.
func (c *Cluster) depart() error {
	c.stopSession()
	if err := c.closeBackend(); err != nil {
		c.log.Warn("close the cluster's store", "err", err)
	}
	_ = c.cfg.Step("leave-closed")
	return c.resetToSingle()
}

// setLeaving persists that a Leave is in progress, so that the next daemon finishes it after a crash.
func (c *Cluster) setLeaving(on bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.st.Leaving = on
	return c.dir.Save(c.st)
}

// finishLeave completes an interrupted Leave as soon as one member confirms that it has dropped this host.
func (c *Cluster) finishLeave(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		if !c.op.TryLock() { // Close waits for this goroutine
			return false
		}
		defer c.op.Unlock()

		if ctx.Err() != nil || !c.snapshotState().Leaving {
			return true
		}
		if !c.forgotten(ctx) {
			return false
		}
		if err := c.depart(); err != nil {
			c.log.Error("cannot finish leaving the cluster, will retry", "err", err)
			return true
		}

		c.log.Info("finished an interrupted leave")
		return true
	})
}

// forgotten asks the members in turn to drop this host, and reports whether one has.
func (c *Cluster) forgotten(ctx context.Context) bool {
	s, self, others := c.session(), c.Self().ID, c.known()
	delete(others, self)
	if len(others) == 0 {
		return true
	}
	if s == nil {
		return false
	}

	for id := range others {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		_, err := rpc.Call[memberRequest, appliedBody](call, s.client, string(id), callForget, memberRequest{ID: self}, true)
		cancel()
		if hasForgotten(err) {
			return true
		}
		c.log.Debug("cannot finish leaving the cluster yet", "node", id, "err", err)
	}
	return false
}

// hasForgotten reports whether the result of callForget shows that the member has dropped this host: the call succeeded
// or the connection was rejected. A fenced connection does not count, because that member is in another epoch and still
// expects this host.
func hasForgotten(err error) bool {
	var answered *rpc.Error
	return err == nil || errdefs.IsPermissionDenied(err) && !errors.As(err, &answered) && !errors.Is(err, transport.ErrFenced)
}

// announceLeave has the other members drop this host.
func (c *Cluster) announceLeave(ctx context.Context) error {
	self := c.Self()
	if len(c.known()) <= 1 {
		return nil // last member
	}

	s := c.session()
	if s == nil || len(c.live()) == 0 {
		return fmt.Errorf("no other member is alive: %w", errdefs.ErrUnavailable)
	}

	if g, ok := c.voterGroup(c.replica(), s); ok && g.Quorum.IsLeader() { // hand over first: if that fails, nothing has changed
		ctx, cancel := c.withTimeout(ctx, leaveTimeout)
		defer cancel()
		if err := g.StepDown(ctx); err != nil {
			return err
		}
	}

	ctx, cancel := c.withTimeout(ctx, leaveTimeout)
	defer cancel()

	if err := c.askForget(ctx, s.client, self.ID); err != nil {
		return err
	}
	if err := s.gossip.Leave(leaveNotice); err != nil {
		c.log.Debug("leave gossip", "err", err) // they notice in seconds, and the node record is gone
	}
	return nil
}

// askForget asks another member to drop this host. It cannot do so itself, because its requests are rejected halfway
// through.
func (c *Cluster) askForget(ctx context.Context, client *rpc.Client, self NodeID) error {
	for {
		to, ok := c.Leader()
		if live := c.live(); (!ok || to == self) && len(live) > 0 {
			to = live[0].ID
		}
		_, err := rpc.Call[memberRequest, appliedBody](ctx, client, string(to), callForget, memberRequest{ID: self}, true)
		if hasForgotten(err) {
			return nil
		}
		select { // the successor may not know yet that it leads
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

// resetToSingle makes this host a new cluster of one. On error it keeps retrying in the background.
func (c *Cluster) resetToSingle() error {
	closed := c.replica()
	err := c.forgetAll()
	if err != nil {
		c.reopenLater(closed, c.forgetAll)
		return fmt.Errorf("leave cluster: %w", err)
	}
	return nil
}

func (c *Cluster) forgetAll() error {
	st, err := c.dir.Reset()
	if err != nil {
		return err
	}

	if err := c.ring.Forget(); err != nil {
		return err
	}

	_ = c.cfg.Step("leave-afresh")
	key, err := identity.Load(c.dir.Identity())
	if err != nil {
		return err
	}

	st.Incarnation = statedir.NextIncarnation(0, time.Now())
	st.Self = node.Describe(Node{ID: NodeID(key.ID), Name: c.cfg.Name, Version: c.cfg.Version, Witness: c.cfg.Witness})

	c.mu.Lock()
	c.st, c.node = st, key
	c.nodes = map[NodeID]Node{}
	c.mu.Unlock()

	gone := c.presence.Reset(st.Incarnation)
	if err := c.openStore(); err != nil {
		return err
	}

	c.presence.NotifyChanged(c.ctx, gone)
	c.presence.NotifyMembers()
	return nil
}

// serveForget drops a node that is leaving or failed to join. A host may ask only for itself.
func (c *Cluster) serveForget(ctx context.Context, r memberRequest, peer string) (appliedBody, error) {
	if peer != string(r.ID) {
		return appliedBody{}, fmt.Errorf("node %s may not remove node %s: %w", peer, r.ID, errdefs.ErrPermissionDenied)
	}
	if _, err := c.onLeader(ctx, callRemove, memberRequest{ID: r.ID}, c.removePeer); err != nil {
		return appliedBody{}, err
	}
	return appliedBody{}, node.Remove(ctx, c.store, r.ID)
}
